#!/usr/bin/env bash
# server.sh DIRECTORY SUITE[-VARIANT] builds a Debian of that release as one rents it: a disk image and its kernel.
# The system has systemd, AppArmor, sshd and a user "admin" with sudo, and nothing that minictl needs. What apt may be asked for
# lies in the repository "apt" beside it.
set -euo pipefail
cd "$(dirname "$0")/../.."
IFS=- read -r suite variant <<<"$2"
to=$1

mkdir -p "$to/apt"
root=$(mktemp -d -p /var/tmp)
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"
echo "making a Debian $suite with sshd${variant:+, variant $variant}"

case $variant in
  ubuntu) packages=sudo-rs,rust-coreutils,netplan.io,systemd-resolved,needrestart ;;
  oracle) packages=iptables-persistent ;;
  firewalld) packages=firewalld,nftables ;;
  *) packages=$variant ;; # a firewall, or nothing
esac
[ "$suite" = bookworm ] || packages+=${packages:+,}linux-sysctl-defaults

fetch='APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq -o Dir::Cache::Archives="$REPOSITORY" -o APT::Sandbox::User=root \
  install --download-only runc crun restic xz-utils'
REPOSITORY=$to/apt mmdebstrap --quiet --variant=minbase --essential-hook=testing/machine/initrd-hook.sh --customize-hook="$fetch" \
  --customize-hook='chroot "$1" systemctl -q enable systemd-networkd' \
  --include=systemd-sysv,udev,dbus,linux-image-cloud-amd64,apparmor,ca-certificates,openssh-server,sudo${packages:+,$packages} "$suite" "$root"

for deb in "$to"/apt/*.deb; do
  name=$(dpkg-deb -f "$deb" Package).deb # apt's own names have characters that a URL must escape
  dpkg-deb -f "$deb"
  printf 'Filename: ./%s\nSize: %d\nSHA256: %.64s\n\n' "$name" "$(stat -c %s "$deb")" "$(sha256sum "$deb")"
  mv "$deb" "$to/apt/$name"
done >"$to/apt/Packages"

chroot "$root" useradd --create-home --shell /bin/bash admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/admin"
# Each server gets its own at the first boot.
: >"$root/etc/machine-id"
rm -f "$root/var/lib/dbus/machine-id" "$root/etc/resolv.conf"

case $variant in
  ubuntu)
    chroot "$root" sh -c 'ln -s /usr/lib/cargo/bin/sudo /usr/lib/cargo/bin/coreutils/* /usr/local/bin'
    ln -s ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
    echo 'kernel.apparmor_restrict_unprivileged_unconfined=1' >"$root/etc/sysctl.d/10-apparmor.conf"
    ;;
  oracle)
    cat >"$root/etc/iptables/rules.v4" <<'RULES'
*filter
:INPUT ACCEPT [0:0]
:FORWARD ACCEPT [0:0]
:OUTPUT ACCEPT [0:0]
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p icmp -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 22 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A FORWARD -j REJECT --reject-with icmp-host-prohibited
COMMIT
RULES
    ;;
esac

cp "$root"/boot/vmlinuz-* "$to/vmlinuz"
cp "$root"/boot/initrd.img-* "$to/initrd"
mke2fs -q -t ext4 -d "$root" "$to/disk" 20G
