# shellcheck shell=sh source-path=SCRIPTDIR
# Points the Service at this pod while its MDS leads.
#
# A readiness probe cannot do this. Standbys would never be ready, which blocks rolling updates and
# disruption budgets, and a leader whose node has failed would stay ready until that node times out.
set -eu
. "${0%/*}/api.sh"

change=$(jq -nc '{spec: {selector: {"statefulset.kubernetes.io/pod-name": env.POD_NAME}}}')
checks=0
while :; do
  if ! is_ready; then
    checks=0
  # Repeating the patch corrects a late request from the previous leader.
  elif [ $((checks % 5)) -ne 0 ] || api_patch "$SERVICE" "$change"; then
    [ "$checks" -ne 0 ] || echo "this MDS leads, and the Service now selects $POD_NAME"
    checks=$((checks + 1))
  fi
  pause 1
done
