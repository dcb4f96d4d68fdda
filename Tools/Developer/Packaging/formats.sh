# One function for each format of Tools/package. Each starts in an empty directory, and writes the
# file named by its argument. Copies of the staging tree are hard links: replace files, never edit.
# shellcheck shell=bash disable=SC2154 # Tools/package sets the variables.

library_packages='libc6 liblz4-1 libsqlite3-0 libstdc++6 libxxhash0'
library_packages+=' libgssapi-krb5-2 libkrb5-3 libmount1 libnfsidmap1'

# archive TAR-ARGUMENT...: writes a tar stream that depends only on names, modes and contents.
archive() {
  tar --create --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner "$@"
}

compress() { gzip --no-name ${fast:+--fast}; }

make_deb() {
  need_packages dpkg-dev
  mkdir -p debian/p2pnfs/DEBIAN
  cp -al "$stage/usr" debian/p2pnfs
  touch debian/control
  # This library has no symbols file, so dpkg would require a later version than Ubuntu 22.04 has.
  echo 'libnfsidmap 1 libnfsidmap1' >debian/shlibs.local
  local depends=${library_packages// /, }
  [ -n "$fast" ] || depends=$(dpkg-shlibdeps -O --warnings=0 debian/p2pnfs/usr/bin/*)
  cd debian/p2pnfs || return
  mv usr/share/zsh/{site-functions,vendor-completions}
  # Debian's policy asks packages to refer to the system's copy of a common license.
  ln -sf ../../common-licenses/Apache-2.0 usr/share/doc/p2pnfs/LICENSE
  install -D -m 0644 "$packaging/debian/lintian-overrides" usr/share/lintian/overrides/p2pnfs
  install -m 0755 "$packaging"/debian/{postinst,prerm,postrm} DEBIAN
  gzip -9 --no-name >usr/share/doc/p2pnfs/changelog.gz <<CHANGELOG
p2pnfs ($package_version) unstable; urgency=medium

  * See /usr/share/doc/p2pnfs/docs/CHANGELOG.md.

 -- $maintainer  $(release_date --rfc-email)
CHANGELOG
  cat >DEBIAN/control <<CONTROL
Package: p2pnfs
Version: $package_version
Architecture: $architecture
Maintainer: $maintainer
Section: net
Priority: optional
Installed-Size: $(find usr -type f -printf '%s\n' | awk '{n += int($1 / 1024) + 1} END {print n}')
Depends: ${depends#shlibs:Depends=}, nftables
Recommends: iproute2, nfs-common, procps, systemd
Suggests: python3, tshark
Description: $summary
 ${P2PNFS_DESCRIPTION//$'\n'/$'\n' }
CONTROL
  find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums
  dpkg-deb --root-owner-group -Zxz ${fast:+-Znone} --build . "$1"
}

make_rpm() {
  need_packages rpm file
  local payload=w6.xzdio
  [ -z "$fast" ] || payload=w0.gzdio
  rpmbuild -bb --quiet "$packaging/p2pnfs.spec" -D "_topdir $PWD" -D "_tmppath $PWD" \
    -D "_dbpath $PWD/database" -D "_binary_payload $payload" -D '_buildhost reproducible' \
    -D 'use_source_date_epoch_as_buildtime 1' -D 'clamp_mtime_to_source_date_epoch 1' \
    -D "p2pnfs_stage $stage" -D "p2pnfs_version $package_version" -D "p2pnfs_summary $summary" \
    -D "p2pnfs_license $licenses" -D "p2pnfs_maintainer $maintainer" \
    -D "p2pnfs_date $(release_date '+%a %b %d %Y')"
  mv RPMS/*/*.rpm "$1"
}

make_tar() {
  cp -al "$stage/usr" "$name"
  find "$name/lib/systemd/system" -type f \
    -exec sed -i -E 's#/usr/(bin|share)/p2pnfs#/usr/local/\1/p2pnfs#' {} +
  install "$packaging/install.sh" "$name"
  install "$packaging/install.sh" "$name/share/p2pnfs"
  echo "$requirements" >"$name/REQUIREMENTS"
  touch "$name/share/p2pnfs/MANIFEST"
  find "$name" -mindepth 2 ! -type d -printf '%P\n' | sort >"$name/share/p2pnfs/MANIFEST"
  archive "$name" | compress >"$1"
}

# image_base ROOT: extracts the programs' libraries, and the tools and the SSSD client that the
# Helm chart uses, from the build machine's Debian release. It needs no privileges.
image_base() {
  local root=$1 cache=$repository/.build-image package applet
  mkdir -p "$cache/lists/partial" archives/partial "$root"/{etc,var/lib/dpkg/status.d}
  local apt=(flock "$cache" apt-get -qq -o Acquire::Retries=3 -o APT::Sandbox::User="$(id -un)"
    -o Dir::State="$cache" -o Dir::State::status=/dev/null -o Dir::Cache="$PWD")
  "${apt[@]}" update
  # shellcheck disable=SC2086 # The list is split on purpose.
  "${apt[@]}" install --download-only --no-install-recommends busybox curl jq nftables \
    libnss-sss $library_packages
  for package in archives/*.deb; do
    dpkg-deb --extract "$package" "$root"
    # Vulnerability scanners read this directory in images that have no package manager.
    dpkg-deb --field "$package" >"$root/var/lib/dpkg/status.d/$(dpkg-deb -f "$package" Package)"
  done
  "${apt[@]}" download ca-certificates
  dpkg-deb --extract ca-certificates_*.deb certificates
  mkdir -p "$root"/{bin,etc/ssl/certs}
  awk 1 certificates/usr/share/ca-certificates/*/* >"$root/etc/ssl/certs/ca-certificates.crt"
  cp -r certificates/usr/share/doc "$root/usr/share"
  cp -L /etc/os-release /etc/debian_version "$root/etc"
  cp -r /usr/share/common-licenses "$root/usr/share"
  rm -rf "$root"/usr/share/{man,locale,lintian,initramfs-tools} "$root"/usr/lib/*/gconv
  find "$root/usr/share/doc" -type f ! -name copyright -delete
  [ -e "$root/bin/busybox" ] || mv "$root/usr/bin/busybox" "$root/bin"
  for applet in $("$root/bin/busybox" --list); do
    [ -e "$root/bin/$applet" ] || ln -s busybox "$root/bin/$applet"
  done
  printf '%s\n' root:x:0:0::/root:/bin/sh p2pnfs:x:990:990::/var/cache/p2pnfs:/bin/false \
    >"$root/etc/passwd"
  printf '%s\n' root:x:0: p2pnfs:x:990: >"$root/etc/group"
  echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
  mkdir -p "$root"/{etc/p2pnfs,root,run,var/cache,var/lib/p2pnfs}
  ln -s /run "$root/var/run"
  mkdir -m 1777 "$root/tmp"
}

make_oci() {
  need_packages umoci jq fakeroot libcap2-bin
  image_base base
  archive -C base . >base.tar
  # A new volume inherits its mount point's owner.
  mkdir -p owned/var/cache/p2pnfs
  tar --append -f base.tar --mtime="@$SOURCE_DATE_EPOCH" --owner=990 --group=990 --numeric-owner \
    -C owned ./var/cache/p2pnfs
  # A user other than root gets a container's capability only if the program's file permits it too.
  # fakeroot shows that attribute to tar without changing the file.
  # shellcheck disable=SC2016 # The inner shell expands these.
  SOURCE_DATE_EPOCH=$SOURCE_DATE_EPOCH fakeroot bash -ec "$(declare -f archive)"'
    cd "$0"; /usr/sbin/setcap cap_sys_resource=p "$1"
    archive --xattrs --xattrs-include=security.capability --pax-option=delete=atime,delete=ctime \
      --no-recursion "$@"' "$stage" usr/bin/{p2pnfsd,p2pnfs} \
    usr/share/doc/p2pnfs/{,copyright,LICENSE,THIRD-PARTY-NOTICES,sbom.cdx.json} >programs.tar

  local label=--config.label=org.opencontainers.image created digest layer
  local image=(--image "layout:$tag")
  created=$(release_date +%FT%TZ)
  umoci init --layout layout
  umoci new "${image[@]}"
  for layer in base programs; do
    umoci raw add-layer "${image[@]}" --history.created "$created" \
      --history.created_by "Tools/package: $layer" "$layer.tar"
  done
  # LIBDISPATCH_LOG stops libdispatch from writing its own lines to the log.
  umoci config "${image[@]}" --no-history --created "$created" \
    --os linux --architecture "$architecture" --config.user 990:990 \
    --config.entrypoint /usr/bin/p2pnfsd --config.env={PATH=/usr/bin:/bin,LIBDISPATCH_LOG=NO} \
    --config.exposedports={2049/tcp,7946/udp,9701/tcp} "$label.title=p2pnfs" \
    "$label.version=$version" "$label.description=$summary. ${requirements//$'\n'/ }"
  umoci gc --layout layout

  # containerd takes the image's name from an annotation, and Docker from manifest.json.
  mv layout/index.json .
  jq --arg name "localhost/p2pnfs:$tag" \
    '.manifests[0].annotations["io.containerd.image.name"] = $name' index.json >layout/index.json
  digest=$(jq -r '.manifests[0].digest' index.json)
  jq --arg name "localhost/p2pnfs:$tag" 'def blob: "blobs/" + (.digest | sub(":"; "/"));
    [{RepoTags: [$name], Config: (.config | blob), Layers: (.layers | map(blob))}]' \
    "layout/blobs/${digest/://}" >layout/manifest.json
  archive --mode=u=rwX,go=rX -C layout oci-layout index.json manifest.json blobs >"$1"
}

make_chart() {
  need_conda kubernetes-helm=3.19.0
  cp -rL "$stage/usr/share/p2pnfs/helm/p2pnfs" source
  helm package source >/dev/null
  # Helm records the current time in its archive.
  tar -xmf p2pnfs-*.tgz
  find p2pnfs -type f | sort | archive --files-from - | compress >"$1"
}

make_sbom() { cp "$stage/usr/share/doc/p2pnfs/sbom.cdx.json" "$1"; }
