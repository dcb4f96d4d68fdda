# shellcheck shell=sh source-path=SCRIPTDIR
# Adds the node's address and labels to the peer's configuration, and prepares its directories.
set -eu
. "${0%/*}/api.sh"

case $MDS_IP in
  \$*) echo "the Service of the MDS does not exist yet; the kubelet will try again" >&2; exit 1 ;;
esac
until node=$(api "nodes/$NODE_NAME"); do pause 2; done
case $POD_IP in
  *:*) any=:: ;;
  *) any=0.0.0.0 ;;
esac
printf '%s' "$node" | jq --argjson config "$CONFIG" --arg mds "$(endpoint "$MDS_IP" 2049)" \
  --arg listen "$(endpoint "$any" "$NFS_PORT")" \
  --arg metrics "$(endpoint "$POD_IP" "$METRICS_PORT")" '
  .metadata | {
    mds: $mds, listen: $listen, advertise: env.POD_IP, admin: {metrics_listen: $metrics},
    locality: {zone: .labels[env.ZONE_LABEL], rack: .labels[env.RACK_LABEL], node: .name}
      | with_entries(select(.value | length > 0))
  } * $config' >/etc/p2pnfs/peer.yml
if [ "$(stat -c %u /var/cache/p2pnfs)" != 990 ] &&
  [ -n "$(find /var/cache/p2pnfs -mindepth 1 -maxdepth 1 ! -name lost+found 2>&1)" ]; then
  echo "peer.cacheHostPath may hold the files of another user; name a new directory" >&2
  exit 1
fi
# The peer copies the cluster key to this name unless it already reads the same there. A copy would
# stay on the node after an uninstall, whereas the kubelet removes the Secret with the pod.
chown 0 /run/peer
ln -sfn /run/p2pnfs/key /run/peer/gossip.key_file
# fsGroup does not apply to a hostPath volume.
chown 990:990 /var/cache/p2pnfs /run/peer
chmod 700 /var/cache/p2pnfs /run/peer
