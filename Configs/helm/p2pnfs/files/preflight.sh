# shellcheck shell=sh
# preflight.sh CONTAINER...: checks the configurations, and that each container has created its file.
set -eu

printf '%s\n' "$MDS" >mds.yml
printf '%s\n' "$PEER_SMALL" >peer.yml
printf '%s\n' "$PEER_LARGE" >peer-large.yml
for file in mds.yml peer.yml peer-large.yml; do p2pnfs config check $file >/dev/null; done

for container; do
  # The kubelet has started the other containers before this one.
  for _ in $(seq 20); do [ -e "$container" ] || sleep 1; done
  [ ! -e "$container" ] || continue
  echo "This node cannot start the container $container; the pod's events have the runtime's error."
  case $container in
    peer) echo "If it denies SYS_RESOURCE, set peer.securityContext.capabilities.add to []." \
      "Pods that write through a peer can then hang when memory is short." ;;
    *) echo "If it denies NET_ADMIN, set peer.protectMountPort to false." ;;
  esac
  exit 1
done
