# Second boot: host 2's kernel refuses the wireguard module, so wireguard-go talks to host 1's kernel.
. ./tunnel.sh
if [ "$host" = 1 ]; then kind=wireguard; else kind=tun; fi

step "the link is of kind $kind" soon is_kind $kind
meet back
step 'containers with a restart policy reach each other' answered
step 'ping by name' soon minictl exec "pinger$host" ping -c 2 -s 1342 "pinger$other"
[ "$host" = 1 ] || step 'cluster status names wireguard-go' prints wireguard-go minictl cluster status
step 'the service has its replicas again' soon prints 3/3 minictl service ls
step 'the service answers' soon serves shop:2
meet serving
updated shop:2 shop:1

stand_in() { pgrep -f '^minictl-wireguard' || echo none; }
pid=$(stand_in)
without_loss 'systemctl restart' restart
without_loss 'new keys' rotate
[ "$host" = 1 ] || step 'wireguard-go is the same process' test "$pid" != none -a "$pid" = "$(stand_in)"
repaired $kind
meet remove

# Removal keeps the membership, so the next installation has a tunnel again, and the shutdown meets wireguard-go.
step 'remove' dpkg -r minictl
step 'no trace in the kernel' traces
step 'the port is free' test -z "$(ss -Hunl sport = 7947)"
step 'install again' dpkg -i minictl.deb
step 'the link is back' soon is_kind $kind
meet installed
step 'pings are answered after the installation' answered
step 'nothing in clear since the boot' only_encrypted '0 of VXLAN, 0 pings'
meet end

dmesg -n info
go_down poweroff
