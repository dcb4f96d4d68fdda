<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>p2pnfs</short>
  <description>Peer-to-peer NFS, for the server and for every node. Beside another NFS server, a peer uses TCP port 2050 and a trial uses 2051. Gossip uses UDP. The ports for metrics and administration are not included.</description>
  <port protocol="tcp" port="2049-2051"/>
  <port protocol="udp" port="7946"/>
</service>
