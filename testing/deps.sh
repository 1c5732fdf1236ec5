#!/usr/bin/env bash
# Usage: deps.sh [test|browser|bench|emulator|kernel|arm64|apps|rpm|lists]...
#
# Installs what the demo needs, and what the named groups of tests need. It does nothing where all is there.
# Servers are only unpacked into bin, because their packages would start them.
set -euo pipefail
cd "$(dirname "$0")/.."
. testing/apt.sh
PATH=$PWD/bin:$PATH:/usr/sbin:/sbin

missing=()

has() { command -v "$1" >/dev/null; }

# need PROGRAM PACKAGE, need_file FILE PACKAGE and need_python MODULE add a package to the missing ones.
need() { has "$1" || missing+=("$2"); }
need_file() { [ -e "$1" ] || missing+=("$2"); }
need_python() { /usr/bin/python3 -c "import $1" 2>/dev/null || missing+=("python3-$1"); }

fail() {
  echo "missing: $*" >&2
  exit 1
}

# require_apt WHAT fails unless this script can fetch WHAT.
require_apt() {
  has apt-get || fail "apt-get, to fetch $1. Install the equivalents yourself, or use a Debian virtual machine"
  [ "$(id -u)" = 0 ] || fail "root, to fetch $1. Repeat the command with sudo"
}

install_missing() {
  [ ${#missing[@]} -gt 0 ] || return 0
  require_apt "${missing[*]}"
  echo "installing ${missing[*]}"
  use_own_release
  apt_get install -y --no-install-recommends "${missing[@]}" >/dev/null
  missing=()
}

# lacks FILE reports whether the file has yet to be unpacked. If so, it prepares apt and the file's directory.
lacks() {
  [ ! -e "$1" ] || return 1
  require_apt "$1"
  use_own_release
  mkdir -p "$(dirname "$1")"
}

# unpack_program FILE PACKAGE copies the package's program of the same name to FILE.
unpack_program() {
  if lacks "$1"; then
    unpack "$2"
    cp "$unpacked/usr/bin/$(basename "$1")" "$1"
  fi
}

group_demo() {
  need runc runc
  need nft nftables
  need ip iproute2
  need conntrack conntrack
  need xz xz-utils
  need nsenter util-linux
  need modprobe kmod

  # The images are made of busybox. ldd fails for a static program.
  if [ ! -x /bin/busybox ] || ldd /bin/busybox >/dev/null 2>&1; then
    missing+=(busybox-static)
  fi
  install_missing
}

group_test() {
  need_python docker   # Docker's SDK
  need_python aiosmtpd # receives alerts by mail
  need_file /usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring
  need_file /usr/lib/cni/bridge containernetworking-plugins
  need_file /usr/include/stdlib.h libc6-dev # with gcc, for the race detector
  need gcc gcc
  need musl-gcc musl-tools # for look-ups with the resolver of Alpine's images
  need java default-jre-headless # for ZooKeeper
  need iptables iptables
  need ssh openssh-client
  need mkfs.ext4 e2fsprogs
  need mkfs.xfs xfsprogs
  need ps procps
  need crun crun
  need ethtool ethtool
  need git git
  need curl curl
  need strace strace
  need rpm rpm
  need zip zip
  need unzip unzip
  install_missing
  group_browser

  unpack_docker
  unpack_promtool
  unpack_pebble
  unpack_bind
  unpack_zookeeper
  unpack_sshd
  unpack_consul
  unpack_program bin/debian/containerd containerd
  unpack_program bin/docker-registry docker-registry
  unpack_program bin/restic restic
  unpack_program bin/etcd etcd-server
}

# Ubuntu has Chromium only as a snap, which cannot read the tests' temporary files.
group_browser() {
  if has chromium-headless-shell || has google-chrome || [ -x /usr/bin/chromium ]; then
    return
  fi

  require_apt "a browser"
  use_own_release
  is_available chromium-headless-shell || fail "a browser, which this distribution has no package of. Install Google Chrome"
  missing+=(chromium-headless-shell)
  install_missing
}

# The tests expect the texts of docker 25 or newer. Debian 12 has docker 20, but runs Debian 13's.
unpack_docker() {
  local major
  major=$(docker --version 2>/dev/null | sed -n 's/^Docker version \([0-9]*\).*/\1/p' || true)
  [ "${major:-0}" -lt 25 ] || return 0

  require_apt bin/docker
  use_debian trixie
  unpack docker-cli
  install -D "$unpacked/usr/bin/docker" bin/docker
}

unpack_promtool() {
  lacks bin/promtool || return 0
  if is_available promtool; then
    unpack_program bin/promtool promtool
  else
    unpack_program bin/promtool prometheus
  fi
}

# Pebble is Let's Encrypt's CA for tests.
unpack_pebble() {
  lacks bin/pebble || return 0
  unpack pebble
  cp "$unpacked"/usr/bin/{pebble-challtestsrv,pebble} bin/
}

unpack_bind() {
  lacks bin/bind/named || return 0
  unpack bind9 bind9-libs $(missing_libraries bind9)
  find "$unpacked" -name 'lib*.so*' -exec cp -a {} bin/bind/ \;
  cp "$unpacked"/usr/sbin/{tsig-keygen,named} bin/bind/
}

unpack_zookeeper() {
  lacks bin/zookeeper/zookeeper.jar || return 0
  # A server without its web page and TLS loads only these of the package's dependencies.
  unpack libzookeeper-java libslf4j-java libdropwizard-metrics-java libsnappy-java libcommons-io-java
  cp -L "$unpacked"/usr/share/java/{zookeeper-jute,slf4j-api,slf4j-nop,metrics-core,snappy-java,commons-io,zookeeper}.jar bin/zookeeper/
}

unpack_sshd() {
  lacks bin/sshd/sshd || return 0
  unpack openssh-server $(missing_libraries openssh-server)
  # Since OpenSSH 9.8, the server consists of several programs.
  find "$unpacked" \( -name 'lib*.so*' -o -name sshd-session -o -name sshd-auth \) -exec cp -a {} bin/sshd/ \;
  cp "$unpacked/usr/sbin/sshd" bin/sshd/
}

# Debian 11 is the last release that has Consul.
unpack_consul() {
  lacks bin/consul || return 0
  use_debian bullseye
  unpack consul
  cp "$unpacked/usr/bin/consul" bin/consul
}

group_bench() {
  need_file /usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring
  need crun crun # the lab mounts Debian 13's crun over it
  need mkfs.ext4 e2fsprogs
  need mkfs.xfs xfsprogs
  need ethtool ethtool
  need strace strace
  need ssh openssh-client
  need rsync rsync
  install_missing
  unpack_docker
  unpack_sshd
  unpack_program bin/docker-registry docker-registry
  unpack_program bin/restic restic
}

group_emulator() {
  need_file /usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring
  need qemu-system-x86_64 qemu-system-x86
  need mmdebstrap mmdebstrap
  need mke2fs e2fsprogs
  need ssh openssh-client
  install_missing
}

# Debian 11's kernel is the oldest that minictl promises to run on.
group_kernel() {
  group_emulator
  lacks bin/kernel/vmlinuz || return 0
  use_debian bullseye
  unpack "$(apt-cache "${apt_options[@]}" depends linux-image-amd64 | sed -n 's/.*Depends: //p')"
  rm -rf bin/kernel/lib
  mv "$unpacked/lib" bin/kernel/lib
  busybox depmod -b bin/kernel "$(ls bin/kernel/lib/modules)"
  mv "$unpacked"/boot/vmlinuz-* bin/kernel/vmlinuz
}

group_arm64() {
  need qemu-system-aarch64 qemu-system-arm
  group_emulator
}

group_apps() {
  need ansible-playbook ansible-core
  need docker-compose docker-compose # version 1 on Debian 12
  need_python docker
  need_python jsondiff
  install_missing

  unpack_program bin/apps/prometheus prometheus
  unpack_program bin/apps/etcd etcd-server

  local collection=ansible_collections/community/docker
  if lacks bin/apps/$collection; then
    unpack ansible
    mv "$unpacked/usr/lib/python3/dist-packages/$collection" bin/apps/$collection
  fi

  if [ ! -e bin/apps/traefik ]; then
    has micromamba || fail "Traefik, which Debian has no package of. Install micromamba, or copy Traefik 3 to bin/apps/traefik"
    micromamba create -q -y -p "$apt_dir/traefik" -c conda-forge 'traefik=3'
    cp "$apt_dir/traefik/bin/traefik" bin/apps/
  fi
}

group_rpm() {
  need rpmbuild rpm
  need dnf dnf
  need createrepo_c createrepo-c
  install_missing
}

# testing/images downloads packages itself, and needs only apt's lists.
group_lists() {
  require_apt "the packages that the test images are made of"
  use_own_release
}

for group in demo "$@"; do
  "group_$group"
done
