#!/bin/sh
# Prints what the client must know of this host, as KEY=VALUE lines. It runs as root, and changes nothing.
PATH=$PATH:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export LC_ALL=C

has() { command -v "$1" >/dev/null; }

system() {
	echo "system=$(uname -s)"
	echo "machine=$(uname -m)"
	echo "kernel=$(uname -r)"
	echo "hostname=$(uname -n)"
	echo "time=$(date +%s)"
	echo "systemd=$(systemctl show --property=Version)"
	awk '$3 != 4294967295 { print "userns=yes" }' /proc/self/uid_map

	data=/var/lib/minictl
	[ -d $data ] || data=/var/lib
	df -Pk $data | awk 'NR == 2 { print "free=" $4 }'
	findmnt --noheadings --output OPTIONS --target $data | tail -n 1 | grep -qw noexec && echo noexec=yes
}

software() {
	for tool in tar gzip sha256sum; do
		has $tool || echo "lacks=$tool"
	done
	[ -s /etc/ssl/certs/ca-certificates.crt ] || [ -s /etc/pki/tls/certs/ca-bundle.crt ] || [ -s /etc/ssl/ca-bundle.pem ] ||
		echo lacks=ca-certificates

	if has apt-get; then
		echo installer=apt-get
	elif has dnf; then
		echo installer=dnf
	fi
	has restic || echo lacks-restic=yes
	has runc || has crun || echo "lacks=crun or runc" # host.sh chooses, once it knows what the repositories offer
	if ! has runc && has apt-get; then # host.sh would not install a crun before 1.21 either
		crun --version | awk -F '[ .]' 'NR == 1 && $3 * 1000 + $4 < 1021 { print "lacks=runc" }'
	fi

	if runc=$(command -v runc) && ! has crun; then
		{ dpkg-query --search "$runc" || rpm --query --file "$runc"; } | grep -q '^containerd\.io' && echo dockers-runtime=yes
	fi
}

network() {
	ip -o address show scope global | awk '{ sub("/.*", "", $4); print "address=" $4 }'
	{ ip -4 route && ip -6 route; } | awk '{ print "route=" $1 }'

	# The states are those of a listening and of an unconnected socket.
	cat /proc/net/tcp /proc/net/tcp6 | awk '$4 == "0A" { sub(".*:", "", $2); print "tcp=" $2 }'
	cat /proc/net/udp /proc/net/udp6 | awk '$4 == "07" { sub(".*:", "", $2); print "udp=" $2 }'
}

# iptables_rules lists the filter tables. Those of iptables-legacy are read only if they exist, since reading would load them.
iptables_rules() {
	for ip in ip ip6; do
		${ip}tables-nft --list-rules
		! grep -qx filter /proc/net/${ip}_tables_names || ${ip}tables-legacy --wait=5 --list-rules
	done
}

# iptables_denies looks for a policy or a rule that denies by default. Docker's policy needs no opening.
iptables_denies() {
	iptables_rules | awk '
		/^-N DOCKER-USER/ { docker = 1 }
		/^-P FORWARD DROP/ { forward = 1 }
		/^-A (OUTPUT|DOCKER|LIBVIRT|ufw)| -[sdo] |--[sd]port|--match-set|INVALID|-p (ipv6-)?icmp|--tcp-flags/ { next }
		/^-P INPUT DROP| -j (DROP|REJECT)/ { found = 1 }
		END { exit !(found || forward && !docker) }'
}

# nftables_denies does the same for all tables of nftables but minictl's.
nftables_denies() {
	nft --terse list ruleset | awk '
		$1 == "table" { ours = $3 == "minictl" }
		$1 == "chain" { chain = $2 }
		chain == "DOCKER-USER" { docker = 1 }
		ours || chain ~ /^(DOCKER|LIBVIRT|ufw)/ || /addr |[sd]port |invalid|oif|virbr|tcp flags|(protocol|l4proto) (ipv6-)?icmp|echo-request/ { next }
		chain == "FORWARD" && /policy drop/ { forward = 1; next }
		/hook (input|forward) .*policy drop|[ \t](drop|reject)( |$)/ { found = 1 }
		END { exit !(found || forward && !docker) }'
}

firewall() {
	if ufw status | grep -q '^Status: active'; then
		echo firewall=ufw
	elif firewall-cmd --state >/dev/null; then
		echo firewall=firewalld
	elif iptables_denies; then
		echo firewall=iptables
	elif nftables_denies; then
		echo firewall=nftables
	fi

	{ nft list chains; iptables_rules; } | grep -Eq 'MINICTL-(INPUT|FORWARD)' && echo firewall-open=yes
}

# compose_projects reads Docker's files, because a call to its socket would make systemd start it.
compose_projects() {
	root=$(tr '\0' ' ' <"/proc/$(cat /run/docker.pid)/cmdline" | sed -n 's/.*dockerd.* --data-root[= ]\([^ ]*\).*/\1/p')
	[ -n "$root" ] || root=$(sed -n 's/.*"data-root" *: *"\([^"]*\)".*/\1/p' /etc/docker/daemon.json)
	snap=/var/snap/docker/common/var-lib-docker
	for file in "${root:-/var/lib/docker}"/containers/*/config.v2.json "$snap"/containers/*/config.v2.json; do
		sed -n '/"Running":true/s/.*"com\.docker\.compose\.project":"\([a-z0-9_-]*\)".*/compose=\1\n/p' "$file"
	done | grep . | sort -u
}

installation() {
	if [ -x "$(command -v docker)" ] || [ -e /snap/bin/docker ]; then
		echo docker=yes
	fi

	echo "config=$(base64 </etc/minictl/daemon.json | tr -d '\n')"
	data=$(sed -n 's/.*"data-root" *: *"\([^"]*\)".*/\1/p' /etc/minictl/daemon.json)
	[ ! -d "${data:-/var/lib/minictl}/cluster" ] || echo used=yes
	[ -z "$(ls /var/lib/minictl/install/previous)" ] || echo kept=yes

	if systemctl --quiet is-active minictl.service; then
		echo active=yes
	elif systemctl --quiet is-active minictl-witness.service; then
		echo active=yes
		echo witness=yes
	elif systemctl --quiet is-enabled minictl-witness.service; then
		echo witness=yes
	fi

	# The program that counts is the unit's. The first on the PATH may be a client.
	start=$(systemctl show --property=ExecStart minictl.service | grep ' path=') && echo unit=yes
	program=$(echo "$start" | sed -n '1s,.* path=\([^ ]*/minictl\) .*,\1,p')
	[ -x "$program" ] || program=$(command -v minictl) || return 0
	echo "program=$program"
	echo "version=$("$program" --version | cut -d' ' -f3)"
	echo "sum=$(sha256sum <"$program" | cut -d' ' -f1)"

	file=$(readlink -f "$program")
	if dpkg-query --search "$file" >/dev/null; then
		echo package=deb
	elif rpm --query --file "$file" >/dev/null; then
		echo package=rpm
	fi
}

# A tool that is missing leaves its fact out. The standard input is this script.
{
	system
	software
	network
	firewall
	compose_projects
	installation
	echo end=
} </dev/null 2>/dev/null
