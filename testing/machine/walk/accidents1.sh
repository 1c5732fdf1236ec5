# First boot: two managers on the kernel's WireGuard. Host 1 is the only voter, and host 2 only dials out. Afterwards the
# test takes a snapshot of host 1's disk.
. ./tunnel.sh
name_host
connect
step 'install the package' dpkg -i minictl.deb
step 'load images' load

if [ "$host" = 1 ]; then
  step 'cluster init' minictl cluster init --encrypt
  minictl cluster token -q >token
  step 'network create' minictl network create -d overlay --subnet 10.0.9.0/24 ov_net1
fi
meet token
[ "$host" = 1 ] || step 'cluster join' minictl cluster join --dial-out --token "$(cat token)" 10.9.9.1
meet joined

step 'run a pinger' soon minictl run -d --restart always --stop-timeout 0 --name "pinger$host" --network ov_net1 \
  --ip "10.0.9.10$host" busybox ping -p a5 -i 0.3 "10.0.9.10$other"
meet pingers
step "the link is the kernel's" is_kind wireguard
step 'pings are answered' answered
meet first

# systemd gives the halt 90 seconds unless that asks for more.
step 'run a container that is slow to stop' minictl run -d --name slow --stop-timeout 300 busybox \
  sh -c 'trap "sleep 110; exit 7" TERM; sleep 1h & wait'

go_down poweroff
