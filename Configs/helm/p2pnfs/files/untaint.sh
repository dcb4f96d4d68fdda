# shellcheck shell=sh source-path=SCRIPTDIR
# Removes the start-up taint from this node when its peer is ready.
set -eu
. "${0%/*}/api.sh"

# With the resource version, the patch fails instead of undoing a concurrent change of the taints.
untaint() {
  node=$(api "nodes/$NODE_NAME") || return
  change=$(printf '%s' "$node" | jq -c 'select(any(.spec.taints[]?; .key == env.TAINT)) | {
    metadata: {resourceVersion: .metadata.resourceVersion},
    spec: {taints: .spec.taints | map(select(.key != env.TAINT))}}') || return
  [ -z "$change" ] || api_patch "nodes/$NODE_NAME" "$change"
}

echo "waiting for the peer to become ready"
until is_ready && untaint; do pause 2; done
echo "the peer is ready, and $NODE_NAME does not have the taint $TAINT"
# The containers of a DaemonSet must not exit.
while :; do pause 86400; done
