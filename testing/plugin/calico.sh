#!/bin/sh
# A CNI plugin with the habits of Calico's. Its store is /run/calico: a file for each address, with the container's ID and a line for
# each network. Like Weave's, its DEL frees all that a container has.
set -eu
store=/run/calico
fail() { echo "{\"code\": 999, \"msg\": \"$1\"}"; exit 1; }
inside() { nsenter --net="$CNI_NETNS" ip "$@"; }

if [ "$CNI_COMMAND" = VERSION ]; then
	echo '{"cniVersion": "0.3.1", "supportedVersions": ["0.3.1"]}'
	exit
fi
[ -d $store ] || fail "the store is down"
entry=$(grep -rlx "$CNI_CONTAINERID" $store || true)

if [ "$CNI_COMMAND" = DEL ]; then
	[ -z "$entry" ] || rm "$entry"
	[ -z "$CNI_NETNS" ] || inside link del "$CNI_IFNAME" || true
	exit
fi

if [ -z "$entry" ]; then # else it adds a profile, and no interface
	n=0
	while [ -e $store/10.91.0.$n ]; do n=$((n + 1)); done
	case $CNI_ARGS in *IP=*) addr=${CNI_ARGS##*IP=} ;; *) addr=10.91.0.$n ;; esac
	entry=$store/$addr port=cali$$
	echo "$CNI_CONTAINERID" >"$entry"

	ip link add $port up type veth peer name "$CNI_IFNAME" netns "$CNI_NETNS"
	echo 1 >/proc/sys/net/ipv4/conf/$port/proxy_arp
	echo 0 >/proc/sys/net/ipv4/neigh/$port/proxy_delay
	inside link set "$CNI_IFNAME" up
	inside addr add "$addr/32" dev "$CNI_IFNAME"
	inside route add 169.254.1.1 dev "$CNI_IFNAME"
	inside route add default via 169.254.1.1 || fail "file exists"
	ip route replace "$addr" dev $port
fi
echo profile >>"$entry"
echo "{\"cniVersion\": \"0.3.1\", \"ips\": [{\"version\": \"4\", \"address\": \"${entry##*/}/32\"}]}"
