#!/bin/bash
# nftables 0.9.8 (Debian 11's 0.9.8-3.1+deb11u2): a rule in a table block cannot use a set that an
# earlier file has loaded into that table.
#
# Expected: a rule can name any set that its table has in the kernel, as it can with 1.0.6.
# Observed: nft reports that the set does not exist. It accepts the same rule as an "add rule"
# command, or in a block that declares the set again. That declaration keeps the set's elements.
#
# Output:
#   0.9.8 block: No such file or directory
#   0.9.8 command: loaded, elements = { 4000 }
#   0.9.8 declared: loaded, elements = { 4000 }
#   1.0.6 block: loaded, elements = { 4000 }
#
# Each trial has a network namespace of its own. This needs Debian 12 on x86-64 and user namespaces.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
# shellcheck disable=SC2016 # apt expands this.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$')
for suite in bullseye bookworm; do
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main"
done > sources.list
mkdir -p lists/partial
apt=(apt-get -qq -o Acquire::Check-Valid-Until=false -o APT::Sandbox::User=root
  -o Dir::State="$folder" -o Dir::State::status=/dev/null -o Dir::Cache="$folder"
  -o Dir::Etc::SourceList="$folder/sources.list" -o Dir::Etc::SourceParts=-)
"${apt[@]}" update
for version in 0.9.8-3.1+deb11u2 1.0.6-2+deb12u2; do
  "${apt[@]}" download {nftables,libnftables1}=$version libnftnl11 libmnl0 libxtables12 libjansson4 \
    libedit2
  for package in *.deb; do dpkg-deb -x "$package" "${version%%-*}"; done
  rm ./*.deb
done

echo 'table inet t { set ports { type inet_service; elements = { 4000 }; }; }' > first
echo 'table inet t { chain c { tcp dport @ports accept; }; }' > block
echo 'add chain inet t c; add rule inet t c tcp dport @ports accept' > command
echo 'table inet t { set ports { type inet_service; }; chain c { tcp dport @ports accept; }; }' > declared

# trial VERSION FILE: loads FILE after the first file.
trial() {
  echo -n "$1 $2: "
  if PATH=$folder/$1/usr/sbin:$PATH LD_LIBRARY_PATH=$folder/$1/usr/lib/x86_64-linux-gnu \
    unshare --map-root-user --net sh -c "nft -f ./first && nft -f ./$2 && nft list ruleset" &> output
  then
    echo "loaded, $(grep -o 'elements.*' output)"
  else
    sed -n 's/.*Error: //p' output
  fi
}
{ trial 0.9.8 block; trial 0.9.8 command; trial 0.9.8 declared; trial 1.0.6 block; } | tee result
grep -qx '0.9.8 block: No such file or directory' result
[ "$(grep -c 'loaded, elements = { 4000 }$' result)" = 3 ]
