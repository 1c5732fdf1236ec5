package apps

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/testing/tier"
)

// The programs of these tests are configured for eth0, as their images' manuals advise.

const dnsmasqFile = `services:
  dns:
    image: dnsmasq
    restart: unless-stopped
    ports: ["53:53/udp", "53:53/tcp"]
    volumes: ["./dnsmasq.conf:/etc/dnsmasq.conf:ro"]
`

func TestDnsmasq(t *testing.T) {
	tier.Release(t, "test-apps")
	p := &project{site: newSiteOf(t, 2, "web/dnsmasq"), stack: "home", dir: t.TempDir()}
	p.write("compose.yaml", dnsmasqFile)
	p.write("dnsmasq.conf", "interface=eth0\naddress=/printer.test/192.0.2.7\n")
	p.shell(0, "minictl deploy")

	laptop := p.Client("laptop")
	ask := func(protocol, server string) (*dns.Msg, error) {
		conn, err := laptop.Dial(t.Context(), protocol, server+":53")
		if err != nil {
			return nil, err
		}
		defer conn.Close()

		answer, _, err := new(dns.Client).ExchangeWithConn(new(dns.Msg).SetQuestion("printer.test.", dns.TypeA), &dns.Conn{Conn: conn})
		return answer, err
	}

	for _, h := range p.hosts {
		for _, protocol := range []string{"udp", "tcp"} {
			p.Eventually(patient, func() error {
				answer, err := ask(protocol, h.Addr().String())
				if err != nil || !strings.Contains(answer.String(), "192.0.2.7") {
					return fmt.Errorf("%s over %s answers %v: %w", h.Name(), protocol, answer, err)
				}
				return nil
			})
		}
	}
}

const wireGuardFile = `services:
  vpn:
    image: wireguard
    init: true
    restart: unless-stopped
    cap_add: [NET_ADMIN]
    devices: [/dev/net/tun]
    sysctls: [net.ipv4.ip_forward=1, net.ipv4.conf.all.src_valid_mark=1]
    ports: ["51820:51820/udp"]
    volumes: ["./wg0.conf:/etc/wireguard/wg0.conf:ro"]
  intranet:
    image: httpd
    restart: unless-stopped
`

const wireGuardServer = `[Interface]
PrivateKey = %s
Address = 10.8.0.1/24
ListenPort = 51820
PostUp = iptables -t nat -A POSTROUTING -s 10.8.0.0/24 -o eth0 -j MASQUERADE

[Peer]
PublicKey = %s
AllowedIPs = 10.8.0.2/32
`

const wireGuardClient = `[Interface]
PrivateKey = %s
Address = 10.8.0.2/32

[Peer]
PublicKey = %s
Endpoint = %s:51820
AllowedIPs = %s
`

// TestWireGuardServer has a client reach a machine outside, and another service, through a deployed VPN server.
func TestWireGuardServer(t *testing.T) {
	tier.Release(t, "test-apps")
	p := &project{site: newSiteOf(t, 2, "web/wireguard", "httpd"), stack: "home", dir: t.TempDir()}
	keyPair := func() (private, public string) {
		keys := strings.Fields(p.minictl("run", "--rm", "wireguard", "sh", "-c", "key=$(wg genkey); echo $key; echo $key | wg pubkey"))
		return keys[0], keys[1]
	}
	serverPrivate, serverPublic := keyPair()
	clientPrivate, clientPublic := keyPair()
	p.write("compose.yaml", wireGuardFile)
	p.write("wg0.conf", fmt.Sprintf(wireGuardServer, serverPrivate, clientPublic))
	p.shell(0, "minictl deploy")
	intranet := p.shell(0, "minictl compose exec -T intranet hostname -i")

	// Neither machine is in the cluster. They have daemons only to run a web server and WireGuard's client.
	outside, laptop := p.Host("outside"), p.Host("laptop")
	outside.Daemon()
	outside.MustMinictl("load", "-q", "-i", abs(t, "../../bin/images/httpd.tar"))
	outside.MustMinictl("run", "-d", "-p", "80:80", "httpd")
	laptop.Daemon()
	laptop.MustMinictl("load", "-q", "-i", abs(t, "../../bin/images/web/wireguard.tar"))

	targets := []string{outside.Addr().String(), intranet}
	for _, h := range p.hosts {
		config := filepath.Join(t.TempDir(), "wg0.conf")
		text := fmt.Sprintf(wireGuardClient, clientPrivate, serverPublic, h.Addr(), strings.Join(targets, ", "))
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		for _, target := range targets {
			page := laptop.MustMinictl("run", "--rm", "--cap-add", "NET_ADMIN", "--device", "/dev/net/tun", "-v", config+":/etc/wireguard/wg0.conf:ro",
				"wireguard", "sh", "-c", "wg-quick up wg0 && timeout 60 wget -qO- "+target)
			if !strings.Contains(page, "It works!") {
				t.Errorf("%s through the VPN at %s: %q", target, h.Name(), page)
			}
		}
	}
}
