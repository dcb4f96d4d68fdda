#!/bin/sh
# Leaves TCP port 2049 to the node's own NFS server, whichever of the two starts first. Ordering
# the units would make a cycle on a node that exports its NFS mounts.
#
#   share-port.sh peer   runs before the peer starts, and writes its environment
#   share-port.sh nfsd   runs before the kernel's server starts, and moves a running peer
PATH=/usr/sbin:/usr/bin:/sbin:/bin
environment=/run/p2pnfs-reserved-port

# A line of /etc/fstab that names the peer's address would otherwise mount the other server.
has_mounts() { set -- /run/p2pnfs/mounts-*; [ -e "$1" ] || grep -qs '^127\.80\.' /etc/fstab; }

is_wanted() {
  systemctl show -p UnitFileState -p ActiveState "$1" | grep -qE '=(enabled|activ)'
}

# A cluster manager or a timer may start a server that is not enabled.
has_exports() {
  grep -qs '^[[:space:]]*["/]' /etc/exports /etc/exports.d/*.exports &&
    [ "$(systemctl show --value -p LoadState nfs-server)" = loaded ]
}

# Prints on which addresses the kernel's server would use the port: "all", "some" or nothing.
nfsd_addresses() {
  case $(nfsconf --get nfsd port 2>/dev/null) in '' | 2049 | nfs) ;; *) return ;; esac
  case $(nfsconf --get nfsd host 2>/dev/null) in '' | 0.0.0.0 | ::) echo all ;; *) echo some ;; esac
}

# Prints the same for the MDS, which does not listen while it is a standby.
mds_addresses() {
  case $(sed -n 's/^listen:\([^#]*\).*/\1/p' /etc/p2pnfs/mds.yml | tr -d "[:space:]\"'") in
    '' | 0.0.0.0:2049 | '[::]:2049') echo all ;;
    *:2049) echo some ;;
  esac
}

if [ "$1" = peer ]; then
  rm -f $environment
  # Mounts that wait for the peer cannot move to another port.
  ! has_mounts || exit 0
  addresses=
  if is_wanted nfs-server || has_exports; then addresses=$(nfsd_addresses); fi
  if [ -d /etc/ganesha ] && is_wanted nfs-ganesha; then addresses=all; fi
  if [ "$addresses" != all ] && [ -e /etc/p2pnfs/mds.yml ] && is_wanted p2pnfs-mds; then
    wanted=$(mds_addresses)
    addresses=${wanted:-$addresses}
  fi
  [ -z "$addresses" ] || echo "P2PNFSD_RESERVED_PORT=$addresses" >$environment
  exit 0
fi

# The kernel lists addresses and ports in hexadecimal, and 0A is the state of a listener.
case $(nfsd_addresses) in all) address='\w+' ;; some) address='0+' ;; *) exit 0 ;; esac
systemctl is-active --quiet p2pnfs-peer &&
  grep -qsE ": $address:0801 \S+ 0A( +\S+){3} +$(id -u p2pnfs) " /proc/net/tcp /proc/net/tcp6 ||
  exit 0
if has_mounts; then
  echo "<3>Mounts of p2pnfs-peer use port 2049. Unmount those that 'p2pnfs mounts --peer' lists," \
    "replace any address 127.80.* in /etc/fstab by that of the metadata server," \
    "restart nfs-server, and mount them again."
  exit 1
fi
echo "Moving p2pnfs-peer from port 2049 to port 2050."
# During a restart, systemd would keep the socket open.
timeout 30 systemctl stop p2pnfs-peer
systemctl start --no-block p2pnfs-peer
