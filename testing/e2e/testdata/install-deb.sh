#!/bin/sh
# install-deb PROGRAM PACKAGING installs a minictl as a Debian package on a lab's host, whose /usr and dpkg become its own.
set -eu
mount -t tmpfs none /mnt
mkdir -p /mnt/up /mnt/work /var/lib/dpkg
mount -t overlay -o lowerdir=/usr,upperdir=/mnt/up,workdir=/mnt/work overlay /usr
mount -t tmpfs none /var/cache
mount -t tmpfs none /var/log
[ ! -d /etc/dpkg/dpkg.cfg.d ] || mount -t tmpfs none /etc/dpkg/dpkg.cfg.d # a minimal system leaves out /usr/share/doc
mkdir -p /var/log/apt /var/cache/apt/archives/partial
printf '%s\n' 'Package: machine' 'Status: install ok installed' 'Version: 1' 'Architecture: all' 'Maintainer: nobody' \
	'Provides: runc, init-system-helpers, passwd' 'Description: what the real package depends on' >/var/lib/dpkg/status
mkdir /var/lib/dpkg/info
: >/var/lib/dpkg/info/machine.list

root=/mnt/package
mkdir -p $root/DEBIAN $root/etc/minictl $root/usr/bin $root/usr/lib/systemd/system $root/usr/share/minictl
cp "$1" $root/usr/bin/minictl
cp "$2/daemon.json" $root/etc/minictl
cp "$2/grafana.json" $root/usr/share/minictl
for unit in minictl.service minictl-witness.service; do
	sed s,@BINDIR@,/usr/bin, "$2/$unit" >$root/usr/lib/systemd/system/$unit
done
install "$2"/debian/p* $root/DEBIAN
echo /etc/minictl/daemon.json >$root/DEBIAN/conffiles
printf '%s\n' 'Package: minictl' 'Version: 0.0.1' "Architecture: $(dpkg --print-architecture)" 'Maintainer: nobody' \
	'Description: an earlier release' >$root/DEBIAN/control

dpkg-deb --build -Znone $root /mnt/minictl.deb
dpkg --install /mnt/minictl.deb
rm -r $root /mnt/minictl.deb
