# shellcheck shell=sh
# Functions that the chart's scripts share.

# A shell with process ID 1 would otherwise ignore SIGTERM.
trap 'exit 0' TERM

# pause SECONDS: sleeps, but reacts to SIGTERM.
pause() { sleep "$1" & wait $!; }

# endpoint ADDRESS PORT: prints ADDRESS:PORT, with brackets around an IPv6 address.
endpoint() {
  case $1 in
    *:*) echo "[$1]:$2" ;;
    *) echo "$1:$2" ;;
  esac
}

# is_ready: succeeds if the daemon in this pod serves clients.
is_ready() {
  curl --fail --silent --noproxy '*' --max-time 2 --output /dev/null \
    "http://$(endpoint "$POD_IP" "$METRICS_PORT")/readyz"
}

# api PATH [CURL-OPTION...]: calls the Kubernetes API. The token stays out of the process list.
api() {
  url=https://$(endpoint "$KUBERNETES_SERVICE_HOST" "$KUBERNETES_SERVICE_PORT")/api/v1/$1
  shift
  reply=$(echo "Authorization: Bearer $(cat /run/api/token)" |
    curl --fail-with-body --silent --show-error --noproxy '*' --max-time 10 \
      --cacert /run/api/ca.crt --header @- "$@" "$url") ||
    { printf 'request for %s failed: %s\n' "$url" "$reply" >&2; return 1; }
  printf '%s\n' "$reply"
}

# api_patch PATH JSON: applies a merge patch (RFC 7386).
api_patch() {
  api "$1" --request PATCH --header 'Content-Type: application/merge-patch+json' --data "$2" \
    >/dev/null
}
