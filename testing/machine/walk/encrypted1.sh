# First boot: encrypt a running cluster with the kernel's WireGuard on both hosts, and change it under traffic.
. ./tunnel.sh
name_host
connect
step 'install the package' dpkg -i minictl.deb
step 'load images' load
shops

if [ "$host" = 1 ]; then
  step 'cluster init' minictl cluster init
  minictl cluster token -q >token
  step 'network create' minictl network create -d overlay --subnet 10.0.9.0/24 ov_net1
fi
meet token
[ "$host" = 1 ] || step 'cluster join' minictl cluster join --token "$(cat token)" 10.9.9.1
meet joined

# A chosen address needs the leader, and after a join an emulated host can be too busy to answer for seconds.
step 'run a pinger' soon minictl run -d --restart always --stop-timeout 0 --name "pinger$host" --network ov_net1 \
  --ip "10.0.9.10$host" busybox ping -p a5 -i 0.3 "10.0.9.10$other"
meet pingers
step 'pings are answered' answered
step 'the capture shows VXLAN' seen "$vxlan"
step 'the capture shows the pings' seen "$marker"
meet plain

[ "$host" = 2 ] || step 'cluster update --encrypt' timeout 300 minictl cluster update --encrypt
meet encrypted
before=$(in_clear)
step "the link is the kernel's" is_kind wireguard
step 'pings are answered again' answered
step "a running container's MTU" prints 'mtu 1370' minictl exec "pinger$host" ip link show eth0

step 'run' minictl run -itd --stop-timeout 0 --name "bbox$host" --network ov_net1 busybox
meet boxes
step 'ping by name' minictl exec "bbox$host" ping -c 2 "bbox$other"
step 'a ping that fills the MTU' minictl exec "bbox$host" ping -c 1 -s 1342 "bbox$other"

[ "$host" = 2 ] || step 'service create' \
  minictl service create --name web --replicas 3 --network ov_net1 -p 80:80 --update-order start-first shop:1
meet service
step "the other host's port 80 serves shop:1" serves shop:1
updated shop:1 shop:2

without_loss 'systemctl restart' restart
without_loss 'new keys' rotate
step 'doctor finds nothing' soon minictl doctor
meet examined
repaired wireguard
step 'nothing in clear since the switch' only_encrypted "$before"
meet down

dmesg -n info # makes systemd print the processes that it waits for
go_down reboot
