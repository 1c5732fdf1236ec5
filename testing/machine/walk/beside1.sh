# First boot, beside other programs that manage the network. Host 1 runs NetworkManager and firewalld. Host 2 runs ufw
# and systemd-networkd, configured to match every link. Both firewalls have their default rules, and are opened only by
# the commands that minictl prints.
name_host
if [ "$host" = 1 ]; then
  systemctl -q enable --now NetworkManager firewalld
  step 'NetworkManager' nmcli connection add type ethernet ifname eth0 ip4 10.9.9.1/24 gw4 10.9.9.2
  managed() { nmcli -t -f DEVICE,STATE device | grep -v -e '^lo:' -e ':unmanaged$'; }
else
  # Docker does not protect its bridge: networkd would remove docker0's address and cut docker's containers off.
  printf '[Match]\nName=!lo docker0\n[Network]\nAddress=10.9.9.2/24\nGateway=10.9.9.1\n' >/etc/systemd/network/all.network
  systemctl -q enable --now systemd-networkd
  step 'ufw' ufw --force enable
  managed() { networkctl list --no-legend | grep -v -e ' lo ' -e ' unmanaged'; }
fi
step 'network' soon has_address
meet there
step 'install the package' dpkg -i minictl.deb
step 'load images' minictl load -q -i httpd.tar

join() { minictl cluster join --token "$(cat token)" 10.9.9.1; }
refused() { join 2>&1 | grep 'is port 7946 (tcp and udp) open'; }
if [ "$host" = 1 ]; then
  step 'cluster init' minictl cluster init
  minictl cluster token -q >token
  meet token
else
  meet token
  step 'a join says that the port is shut' refused
fi
meet shut
step 'type what doctor --host prints' apply doctor_cures --host "10.9.9.$other"
meet open
[ "$host" = 1 ] || step 'cluster join' join
meet joined
[ "$host" = 2 ] || step 'network create' minictl network create -d overlay net1
meet network
step 'run on an overlay' minictl run -d --restart always --stop-timeout 0 --name "web$host" --network net1 -p 8080:80 httpd
step 'run on a bridge' minictl run -d --restart always --stop-timeout 0 --name local -p 8081:80 httpd

meet running

# ufw drops forwarded packets. Whether firewalld does depends on its version.
[ "$host" = 1 ] || step 'info names what is in the way' soon info_cures
no_advice() { ! info_cures; }
step 'type what doctor prints, until it finds nothing' soon cured
step 'info names nothing' soon no_advice
meet cured

# Both firewalls close a published port until it is allowed.
closed() { ! inwards "$1"; }
allow() { if [ "$host" = 1 ]; then firewall-cmd --permanent "--add-port=$1/tcp" && firewall-cmd "--add-port=$1/tcp"; else ufw allow "$1/tcp"; fi; }
step 'a port that nobody has allowed' minictl run -d --stop-timeout 0 --name shut -p 8082:80 httpd
meet published
step 'it is closed' closed 8082
step "allow an overlay's port" allow 8080
step "allow a bridge's port" allow 8081
meet allowed
reach

# on_vlan ID DRIVER [OPTION...] runs the container vlanID on a network whose parent is that 802.1Q VLAN.
on_vlan() {
  minictl network create -d "${@:2}" -o "parent=eth0.$1" --subnet "192.168.$1.0/24" "vlan$1" &&
    minictl run -d --name "vlan$1" --ip "192.168.$1.1$host" --stop-timeout 0 --network "vlan$1" httpd sleep 1h
}
if [ "$host" = 1 ]; then driver=macvlan; else driver=ipvlan; fi
step "$driver on a VLAN" on_vlan 10 $driver
meet vlan
step 'the other host in the VLAN' minictl exec vlan10 ping -c 2 -w 20 "192.168.10.1$other"

only_eth0() { managed && [ "$(managed | grep -c .)" = 1 ]; }
step 'the network manager has its own links alone' only_eth0
meet down

systemctl -q enable docker
go_down reboot
