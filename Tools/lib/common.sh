# shellcheck shell=bash
# Shared by the scripts in Tools. All messages go to standard error.

repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# Seeded simulations are reproducible only if dictionaries have the same order in every run.
export SWIFT_DETERMINISTIC_HASHING=1
# Debian leaves ip, tc and nft out of an ordinary user's PATH.
[[ :$PATH: == *:/usr/sbin:* ]] || PATH=$PATH:/usr/sbin:/sbin

if [ -t 2 ]; then bold=$'\e[1m' red=$'\e[31m' green=$'\e[32m' plain=$'\e[0m' erase=$'\r\e[K'
else bold='' red='' green='' plain='' erase=''; fi

say() { printf '%s\n' "${erase}${bold}==> $*${plain}" >&2; }
note() { printf '%s\n' "${erase}    $*" >&2; }
die() { printf '%s\n' "${erase}${red}$*${plain}" >&2; exit 1; }

# duration SECONDS: prints a duration such as "2 min 05 s".
duration() {
  if [ "$1" -lt 60 ]; then echo "$1 s"; else printf '%d min %02d s\n' $(($1 / 60)) $(($1 % 60)); fi
}

source "$repository/Tools/lib/packages.sh"
source "$repository/Tools/lib/machine.sh"
source "$repository/Tools/lib/build.sh"
