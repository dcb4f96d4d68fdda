# Packages the staging tree of Tools/package, which defines the macros that start with p2pnfs_.
# rpmbuild derives the required libraries and symbol versions from the programs.

# The staging tree is already stripped and compressed.
%global __os_install_post %{nil}
%global _build_id_links none
# The interpreters of example scripts are not requirements.
%global __requires_exclude_from ^/usr/share/

Name: p2pnfs
Version: %{p2pnfs_version}
Release: 1
Summary: %{p2pnfs_summary}
License: %{p2pnfs_license}
Group: System Environment/Daemons
Packager: %{p2pnfs_maintainer}
Requires: gzip
Requires: nftables
Requires: tar
Requires(pre): shadow-utils
Recommends: iproute
Recommends: nfs-utils
Recommends: procps-ng
Suggests: wireshark-cli

%description
%{getenv:P2PNFS_DESCRIPTION}

%install
cp -al "%{p2pnfs_stage}/usr" "%{buildroot}"
cd "%{buildroot}"
mkdir -p etc/p2pnfs usr/share/licenses/p2pnfs
# Installations without documentation keep the licenses.
for name in copyright LICENSE THIRD-PARTY-NOTICES; do
  mv usr/share/doc/p2pnfs/$name usr/share/licenses/p2pnfs
  ln -s ../../licenses/p2pnfs/$name usr/share/doc/p2pnfs
done

%pre
getent passwd p2pnfs >/dev/null ||
  useradd --system --user-group --home-dir /var/cache/p2pnfs --shell /sbin/nologin p2pnfs

%post
if [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi

%preun
if [ "$1" -eq 0 ]; then /usr/share/p2pnfs/systemd/before-removal.sh || exit 1; fi

%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  # An upgrade restarts running daemons. Peers unregister first.
  if [ "$1" -ge 1 ]; then
    systemctl try-restart p2pnfs-mds p2pnfs-port || :
    /usr/share/p2pnfs/systemd/upgrade-peer.sh || systemctl try-restart p2pnfs-peer || :
    systemctl try-restart p2pnfs-adopt || :
  fi
fi

%files
%dir /etc/p2pnfs
/usr/bin/*
/usr/lib/*.d/*
/usr/lib/firewalld
/usr/lib/systemd/system/*
/usr/share/bash-completion
/usr/share/fish
/usr/share/zsh
%doc /usr/share/man/man*/*
/usr/share/p2pnfs
%doc /usr/share/doc/p2pnfs
%license /usr/share/licenses/p2pnfs

%changelog
* %{p2pnfs_date} %{p2pnfs_maintainer} - %{version}-%{release}
- See /usr/share/doc/p2pnfs/docs/CHANGELOG.md.
