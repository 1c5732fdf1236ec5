package machine

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestFirewalls adds servers that have ufw and firewalld, from a release's package. What node add opens must be enough for
// the traffic of the services that come later. Their published ports are closed until the firewall allows them.
func TestFirewalls(t *testing.T) {
	tier.Soak(t, "test-systems")
	g := newGuide(t)
	manager := g.rent("ufw", "203.0.113.7", model{image: "bookworm-ufw"})
	worker := g.rent("firewalld", "203.0.113.8", model{image: "trixie-firewalld"})
	g.awaitBare(manager, worker)
	g.ssh(manager, "ufw allow 22/tcp && ufw --force enable")
	g.await(fmt.Sprintf("ssh root@%s firewall-cmd --state", worker.addr))

	client, err := lab.Binary()
	must(t, err)
	g.install(client)
	g.run(fmt.Sprintf("mkdir release && cd release && cp '%s'/minictl_*_amd64.deb . && sha256sum *.deb >SHA256SUMS", filepath.Dir(client)))

	t.Log(g.run(fmt.Sprintf("minictl node add --yes --from release ssh://root@%s", manager.addr)))
	t.Log(g.run(fmt.Sprintf("minictl node add --yes --from release --role worker ssh://admin@%s", worker.addr)))
	g.run("minictl network create -d overlay shop")

	for i, s := range g.servers {
		g.ssh(s, "dpkg --verify minictl && test -e /usr/share/man/man1/minictl.1.gz")
		g.run(fmt.Sprintf("minictl service create -q --name %s --constraint node.hostname==%[1]s --network shop -p %d:80 "+
			"busybox sh -c 'echo %[1]s >index.html && exec httpd -f'", s.name, 8080+i))
	}

	wantPorts := func(through server, isOpen bool) {
		t.Helper()
		patience := map[bool]int{true: 60, false: 5}[isOpen]
		for i, s := range g.servers {
			got, _ := g.try(fmt.Sprintf("curl -sS -m %d http://%s:%d/", patience, through.addr, 8080+i))
			if (strings.TrimSpace(got) == s.name) != isOpen {
				t.Errorf("the service on %s answers through %s: %q", s.name, through.name, got)
			}
		}
	}
	for _, s := range g.servers {
		g.run(fmt.Sprintf("minictl service exec %s timeout 60 wget -qO- http://%s/", s.name, g.provider.rack.Addr()))
		wantPorts(s, false)
	}

	g.ssh(manager, "ufw allow 8080:8081/tcp")
	wantPorts(manager, true)
	wantPorts(worker, false)
	g.ssh(worker, "firewall-cmd --permanent --add-port=8080-8081/tcp && firewall-cmd --reload")
	wantPorts(worker, true)

	g.ssh(worker, `nft "table inet own { chain input { type filter hook input priority 0; tcp dport 8080-8081 drop; }; }"`)
	wantPorts(worker, false)
	g.ssh(worker, "nft delete table inet own")
	g.ssh(manager, fmt.Sprintf("ufw prepend deny from %s to any port 8080:8081 proto tcp", g.laptop.Addr()))
	wantPorts(manager, false)
	wantPorts(worker, true)
	g.await("minictl doctor")
}
