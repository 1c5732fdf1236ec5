# Host 2's resolv.conf names only systemd-resolved's stub, 127.0.0.53, which containers cannot reach. Host 1 is the LAN's
# name server: its systemd-resolved answers from /etc/hosts.
start_resolved() {
  printf '[Resolve]\nFallbackDNS=\nDNSSEC=no\n%s\n' "$1" >/etc/systemd/resolved.conf
  ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
  systemctl restart systemd-resolved && soon grep -x 'nameserver 127.0.0.53' /etc/resolv.conf
}

if [ "$host" = 1 ]; then
  echo '10.9.9.77 printer.lan' >>/etc/hosts
  firewall-cmd -q --add-port=53/udp
  step "the LAN's name server" start_resolved DNSStubListenerExtra=10.9.9.1
  meet resolved
else
  step 'systemd-resolved' start_resolved DNS=10.9.9.1
  meet resolved
  for network in bridge net1; do
    step "a name of the LAN from $network" prints 10.9.9.77 minictl run --rm --network $network httpd nslookup -type=a printer.lan
  done
fi
