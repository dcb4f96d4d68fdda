apiVersion: v2
name: p2pnfs
description: Peer-to-peer NFS, with a metadata server and a caching peer on every node
type: application
# Tools/package sets both versions to that of the programs.
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.30.0-0"
keywords: [nfs, pnfs, storage, cache]
