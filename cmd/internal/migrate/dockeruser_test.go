package migrate

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// meshOfRelease has a service's port 80, and another's ports 9000 to 9100.
const meshOfRelease = `table inet minictl {
	map mesh_ports4 {
		type inet_proto . inet_service . mark : ipv4_addr . inet_service
		flags interval
		elements = { tcp . 80 . 0x00000000-0x9f000000 : 240.1.2.3 . 3000, tcp . 80 . 0xa0000000-0xef000000 : 240.1.2.4 . 3000 }
	}
	map mesh_ranges4 {
		type inet_proto . inet_service . mark : ipv4_addr
		flags interval
		elements = { udp . 9000-9100 . 0x00000000-0xef000000 : 240.1.2.3 }
	}
}`

func TestDockerUserNamesThePortsThatMayClose(t *testing.T) {
	const (
		bypass = "-A FORWARD -j DOCKER-USER\n-A DOCKER-USER -j MINICTL\n"
		all    = "close the published ports 80/tcp of a service, 9000-9100/udp of a service, 8080-8081/tcp of web"
	)
	for name, c := range map[string]struct {
		rules     string
		isRefused bool
		want      string
	}{
		"no Docker":       {},
		"no rules":        {rules: bypass + "-A DOCKER-USER -j RETURN"},
		"all":             {rules: bypass + "-A DOCKER-USER -i eth0 ! -s 10.0.0.0/8 -j DROP", want: all},
		"false":           {rules: bypass + "-A DOCKER-USER -i eth0 -j DROP", isRefused: true},
		"applied already": {rules: "-A FORWARD -j DOCKER-USER\n-A FORWARD -j MINICTL\n-A DOCKER-USER -j DROP"},
		"above the jump":  {rules: "-A DOCKER-USER -j DROP\n" + bypass},
		"after a return":  {rules: bypass + "-A DOCKER-USER -j RETURN\n-A DOCKER-USER -j DROP"},
		"open-firewall":   {rules: "-A FORWARD -j MINICTL-FORWARD\n-A FORWARD -j DOCKER-USER\n-A DOCKER-USER -i eth0 -j DROP", want: all},
		"Docker's bridge": {rules: bypass + "-A DOCKER-USER -o docker0 -j DROP"},
		"another port":    {rules: bypass + "-A DOCKER-USER -i eth0 -p tcp --dport 8080 -j DROP"},
		"outbound":        {rules: bypass + "-A DOCKER-USER -p tcp --dport 25 -j DROP", want: "deny connections that containers make to the outside"},
		"a published port": {
			rules: bypass + "-A DOCKER-USER -i eth0 -p tcp -m conntrack --ctorigdstport 8080 -j DROP",
			want:  "close the published ports 8080/tcp of web",
		},
		"targets, in a chain": {
			rules: bypass + "-A DOCKER-USER -i eth0 -j own\n-A own -p tcp -m multiport --dports 81,2000:4000 -j REJECT",
			want:  "close the published ports 80/tcp of a service, 8081/tcp of web",
		},
	} {
		t.Run(name, func(t *testing.T) {
			netdrivertest.NewNS(t)
			load := func(text string, command ...string) {
				cmd := exec.Command(command[0], command[1:]...)
				cmd.Stdin = strings.NewReader(text)
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", command[0], err, out)
				}
			}
			load(meshOfRelease, "nft", "-f", "-")
			load("*filter\n:DOCKER-USER -\n:MINICTL -\n:MINICTL-FORWARD -\n:own -\n"+c.rules+"\nCOMMIT\n", "iptables-nft-restore")

			h := newTestHost(t)
			h.Config.Networks.DockerUserRules = !c.isRefused
			var web state.Container
			web.Spec.Name = "web"
			web.Status.Endpoints = []state.Endpoint{{Ports: []netdriver.PortMapping{
				{Proto: "tcp", HostPort: 8080, ContainerPort: 80},
				{Proto: "tcp", HostPort: 8080, ContainerPort: 80, HostIP: netip.IPv6Unspecified()},
				{Proto: "tcp", HostPort: 8081, ContainerPort: 81},
				{Proto: "tcp", HostPort: 5432, ContainerPort: 5432, HostIP: netip.MustParseAddr("127.0.0.1")},
			}}}
			h.put(state.Containers, "1", web)

			said := h.run(announceDockerUser)
			_, effects, _ := strings.Cut(said, "and may ")
			if effects, _, _ = strings.Cut(effects, ":"); effects != c.want || (c.want != "") != strings.Contains(said, `"docker-user-rules": false`) {
				t.Errorf("got %q, want %q", said, c.want)
			}
		})
	}
}
