#!/bin/sh
# The steps that change a host. It runs as root; the first argument names the step.
set -eu
umask 022
PATH=$PATH:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
work=/var/lib/minictl/install

# quietly COMMAND... prints only the end of a failure. The command thus never writes to a client that has gone, and is not ended by that.
quietly() {
	said=$("$@" 2>&1) && return
	printf '%s failed:\n%s\n' "$1" "$(printf '%s\n' "$said" | tail -n 15)" >&2
	return 1
}

# apt waits for the updates that a new server runs by itself. It removes nothing, keeps the user's settings and restarts no other service.
apt() {
	DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get --yes --quiet --no-remove --no-install-recommends \
		-o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$@"
}

# apt_update waits for the lock of apt's lists, which apt does not. After another failure, the lists that are there may do.
apt_update() {
	for _ in $(seq 60); do
		case $(LC_ALL=C apt-get update 2>&1) in
		*"Could not get lock"*) sleep 5 ;;
		*) break ;;
		esac
	done
}

# apt_offers NAME VERSION succeeds if apt would install that version or a newer one.
apt_offers() {
	candidate=$(LC_ALL=C apt-cache policy "$1" | sed -n 's/^ *Candidate: \([0-9]\)/\1/p')
	dpkg --compare-versions "$candidate" ge "$2"
}

dnf_offers() { dnf --assumeyes --quiet list "$1" >/dev/null 2>&1; }

# host_suits_crun fails without pure cgroup v2: crun refuses the hybrid mode, and has deprecated v1. It also fails with an NVIDIA card,
# whose hooks write to the container's root: crun before 1.26 runs them after it has made that root read-only.
host_suits_crun() {
	nvidia=0x10de
	[ "$(stat -f -c %T /sys/fs/cgroup)" = cgroup2fs ] && ! cat /sys/bus/pci/devices/*/vendor 2>/dev/null | grep -qx $nvidia
}

# choose_runtime INSTALLER prints the OCI runtime for a host that has none. crun starts containers and health checks faster than runc.
# Version 1.21 is the one that is tested; 1.8 cannot even mount a file read-only.
# Distributions with dnf keep crun up to date, and some have only one of the two runtimes.
choose_runtime() {
	if [ "$1" = apt-get ] && host_suits_crun && apt_offers crun 1.21; then
		echo crun
	elif [ "$1" = dnf ] && dnf_offers crun && { host_suits_crun || ! dnf_offers runc; }; then
		echo crun
	else
		echo runc
	fi
}

# packages INSTALLER NAME...
step_packages() {
	installer=$1
	shift
	[ "$installer" = dnf ] || apt_update

	for package; do
		[ "$package" != "crun or runc" ] || package=$(choose_runtime "$installer")
		shift
		set -- "$@" "$package"
	done

	if [ "$installer" = dnf ]; then
		quietly dnf --assumeyes install "$@"
	else
		quietly apt install "$@"
	fi
}

# step_restic INSTALLER fails on Debian 11 and Ubuntu 22.04, whose restic is too old, and on RHEL without EPEL.
step_restic() {
	if [ "$1" = dnf ] && dnf_offers restic; then
		quietly dnf --assumeyes install restic
	elif [ "$1" = apt-get ] && apt_update && apt_offers restic 0.14; then
		quietly apt install restic
	else
		echo "$1 has no restic 0.14 or newer: put one from https://restic.net into /usr/local/bin" >&2
		return 1
	fi
}

# await_apt fails if another installation goes on for too long. A broken package is no reason: it may be the one to be replaced.
step_await_apt() { ! (export LC_ALL=C && apt check 2>&1) | grep '^E: Unable to acquire' >&2; }

# copy_package DIRECTORY lays the installed Debian package out for dpkg-deb, with the settings that it came with.
copy_package() {
	mkdir -p "$1/DEBIAN" "$1/etc/minictl"
	dpkg-query --listfiles minictl | while read -r file; do
		[ ! -f "$file" ] || cp --parents "$file" "$1"
	done

	echo '{}' >"$1/etc/minictl/daemon.json"
	echo /etc/minictl/daemon.json >"$1/DEBIAN/conffiles"
	dpkg-query --status minictl | sed '/^Status:/d; /^Config-Version:/d; /^Conffiles:/d; /^ \/etc\//d' >"$1/DEBIAN/control"
	for script in postinst prerm postrm; do
		cp "$(dpkg-query --control-path minictl $script)" "$1/DEBIAN/$script"
	done
}

# build_package DIRECTORY FILE
build_package() {
	(cd "$1" && find usr -type f -exec md5sum {} + >DEBIAN/md5sums)
	quietly dpkg-deb --build -Znone "$1" "$2"
}

# keep PROGRAM PACKAGE VERSION saves the installed release, as the way back.
step_keep() {
	if [ "$("$1" --version | cut -d' ' -f3)" != "$3" ]; then
		echo "its minictl has just been replaced: repeat this command" >&2
		return 1
	fi

	mkdir -p "$tmp/previous"
	if [ "$2" = deb ]; then
		copy_package "$tmp/package"
		build_package "$tmp/package" "$tmp/previous/minictl.deb"
	else
		cp "$1" "$tmp/previous/minictl"
	fi

	rm -rf $work/previous
	mv "$tmp/previous" $work/previous
}

# unpack VERSION PREFIX extracts the archive that was sent, and tries its program.
unpack() {
	mkdir "$tmp/new"
	quietly tar -C "$tmp/new" -xzof "$tmp/sent"
	sed -i "s,/usr/local/bin/,$2/bin/," "$tmp"/new/lib/systemd/system/*

	found=$("$tmp/new/bin/minictl" --version)
	if [ "$found" != "minictl version $1" ]; then
		echo "the program is not version $1: it says: $found" >&2
		return 1
	fi

	completion bash bash-completion/completions minictl
	completion zsh zsh/site-functions _minictl
	completion fish fish/vendor_completions.d minictl.fish
	notices
}

# notices adds the program's licence notices to what was unpacked. A plain go build has none.
notices() {
	if "$tmp/new/bin/minictl" licenses >"$tmp/notices" 2>/dev/null; then
		install -D -m 644 "$tmp/notices" "$tmp/new/share/doc/minictl/THIRD_PARTY_NOTICES"
	fi
}

# completion SHELL DIRECTORY FILE adds a script to what was unpacked. The client's own archive has none.
completion() {
	mkdir -p "$tmp/new/share/$2"
	"$tmp/new/bin/minictl" completion "$1" >"$tmp/new/share/$2/$3"
}

# copy_files PREFIX copies what was unpacked. The program is replaced in one step, and only once it is on disk.
copy_files() {
	mkdir -p "$1/bin"
	cp "$tmp/new/bin/minictl" "$1/bin/.minictl.new"
	sync "$1/bin/.minictl.new"
	mv -f "$1/bin/.minictl.new" "$1/bin/minictl"

	cp -R "$tmp/new/lib" "$tmp/new/share" "$1"
}

# install_archive VERSION PREFIX does what the packages and their scripts do.
install_archive() {
	unpack "$1" "$2"
	copy_files "$2"
	getent group minictl >/dev/null || groupadd --system minictl

	systemctl daemon-reload
	udevadm control --reload 2>/dev/null || true
	! systemctl --quiet is-active systemd-networkd.service || networkctl reload || true
}

# install_repacked VERSION installs the archive's files as a new version of the Debian package, so that dpkg's records stay true.
install_repacked() {
	unpack "$1" /usr
	copy_package "$tmp/package"
	mv "$tmp/new/share/zsh/site-functions" "$tmp/new/share/zsh/vendor-completions" # Debian's place
	copy_files "$tmp/package/usr"
	[ ! -d "$tmp/new/debian" ] || install "$tmp"/new/debian/* "$tmp/package/DEBIAN"

	sed -i "s/^Version:.*/Version: $(echo "$1" | sed 's/-/~/; s/-/./g')/" "$tmp/package/DEBIAN/control"
	build_package "$tmp/package" "$tmp/minictl.deb"
	quietly apt install --reinstall --allow-downgrades "$tmp/minictl.deb" # two builds may have one version
}

main_pid() { systemctl show --property=MainPID "$1"; }

# check_sum FILE SUM
check_sum() {
	if [ "$(sha256sum <"$1" | cut -d' ' -f1)" != "$2" ]; then
		echo "the file was damaged on its way: its checksum differs" >&2
		return 1
	fi
}

# try FORMAT SUM PROGRAM [FLAG...] has the program in the file that was sent try its migrations, and prints the result. It installs nothing.
# The program runs beside the installed one, since /var/lib may be mounted noexec.
step_try() {
	check_sum $work/sent "$2"
	case $1 in
	deb) dpkg-deb --extract $work/sent "$tmp" && program=$tmp/usr/bin/minictl ;;
	rpm) rpm2archive - <$work/sent | tar -C "$tmp" -xzf - && program=$tmp/usr/bin/minictl ;;
	*) tar -C "$tmp" -xzof $work/sent && program=$tmp/bin/minictl ;;
	esac
	beside=$(dirname "$3")/.minictl.try
	trap 'rm -rf "$tmp" "$beside"' EXIT
	mv -f "$program" "$beside"
	shift 3
	"$beside" daemon switch try "$@"
}

# discard removes the file that was sent.
step_discard() { rm -f $work/sent; }

# install UNIT METHOD SUM VERSION PREFIX installs the file that was sent, and leaves a daemon running. That is the new one, unless
# the host must wait for its cluster's switch.
step_install() {
	mv $work/sent "$tmp/sent"
	check_sum "$tmp/sent" "$3"

	# The plan has refused older versions. dpkg and rpm would also refuse a commit of the same second whose hash sorts lower.
	before=$(main_pid "$1")
	case $2 in
	unpack) install_archive "$4" "$5" ;;
	repack) install_repacked "$4" ;;
	deb) mv "$tmp/sent" "$tmp/minictl.deb" && quietly apt install --allow-downgrades "$tmp/minictl.deb" ;;
	rpm) mv "$tmp/sent" "$tmp/minictl.rpm" && quietly rpm --upgrade --oldpackage "$tmp/minictl.rpm" ;;
	esac

	if "$5/bin/minictl" daemon switch pending >/dev/null; then
		rm -rf $work/previous # no way back from a switch
		[ "$(main_pid "$1")" = MainPID=0 ] || return 0
	fi

	# A package may have restarted it.
	[ "$(main_pid "$1")" != "$before" ] || step_restart "$1"
}

# restart UNIT
step_restart() {
	systemctl reset-failed "$1" 2>/dev/null || true
	quietly systemctl restart "$1"
}

# firewall COMMAND
step_firewall() { quietly sh -c "$1"; }

# configure PROGRAM FILE UNIT restarts the daemon with the file as its settings, unless the daemon would refuse them.
step_configure() {
	if ! quietly "$1" daemon --validate --config-file "$2"; then
		rm "$2"
		echo 'If its minictl is too old for these settings, run `minictl cluster upgrade` first.' >&2
		return 1
	fi
	sync "$2"
	mv "$2" /etc/minictl/daemon.json
	step_restart "$3"
}

# enable UNIT
step_enable() { quietly systemctl enable "$1"; }

# log UNIT
step_log() { journalctl --unit "$1" --lines 10 --no-pager --quiet --output cat; }

# group USER prints a line if the user was not in the group.
step_group() {
	if ! getent group minictl >/dev/null; then # after an installation by hand
		groupadd --system minictl
		find /run/minictl/minictl.sock -gid 0 -exec chgrp minictl {} +
	fi

	case " $(id -nG "$1") " in
	*" minictl "*) ;;
	*) quietly usermod --append --groups minictl "$1" && echo added ;;
	esac
}

# prune DIRECTORY keeps its five newest backups, each with its passphrase.
step_prune() {
	ls -t "$1"/cluster-*.age | tail -n +6 | while read -r backup; do
		rm -f "$backup" "${backup%.age}.passphrase"
	done
}

main() {
	step=$1
	shift
	case $step in
	keep | try | install)
		exec 9>$work/lock
		flock -n 9 || { echo "an earlier installation is still running there: wait for it, and repeat this command" >&2 && exit 1; }
		tmp=$(mktemp -d $work/tmp.XXXXXX)
		trap 'rm -rf "$tmp"' EXIT
		;;
	esac
	"step_$step" "$@"
}

# The standard input is this script.
main "$@" </dev/null
