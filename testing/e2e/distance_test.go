package e2e

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

var (
	distanceFor = flag.Duration("for", 10*time.Minute, "how long TestDistance runs")
	roundTrip   = flag.Duration("round-trip", 100*time.Millisecond, "between two hosts of TestDistance")
	encrypted   = flag.Bool("encrypt", false, "TestDistance encrypts its cluster")
	behindNAT   = flag.Bool("nat", false, "TestDistance has a public host, one behind 1:1 NAT and two behind routers; implies -encrypt")
)

// distantHosts returns a cluster in which 1 % of the packets between any two hosts are lost, in each direction.
func distantHosts(t *testing.T, l *lab.Lab) []*lab.Host {
	t.Helper()
	hosts := []*lab.Host{l.PublicHost("host1")}
	if *behindNAT {
		hosts = append(hosts, l.CloudHost("host2"), l.Router("flat").Host("host3"), l.Router("office").Host("host4"))
	} else {
		hosts = append(hosts, l.PublicHost("host2"), l.PublicHost("host3"))
	}

	for _, h := range hosts {
		l.Distance(h, *roundTrip/4, 0.5) // a packet crosses two cables
		h.Daemon()
		loadImages(t, h)
	}

	create := []string{"cluster", "init", "--advertise-addr", "eth0"}
	create = append(create, "--encrypt="+strconv.FormatBool(*encrypted || *behindNAT))

	line := joinLine(t, hosts[0].MustMinictl(create...))
	hosts[1].MustMinictl(slices.Concat(line, []string{"--advertise-addr", hosts[1].PublicAddr().String()})...)
	for _, h := range hosts[2:] {
		h.MustMinictl(line...)
	}
	return hosts
}

// TestDistance is too long for make test: see make test-distance.
func TestDistance(t *testing.T) {
	tier.Release(t, "test-distance")
	l := lab.New(t)
	hosts := distantHosts(t, l)
	first := hosts[0]
	first.MustMinictl("network", "create", "-d", "overlay", "--attachable", "far")
	first.MustMinictl("service", "create", "--name", "web", "--replicas", itoa(len(hosts)), "--network", "far", "-p", "8080:80", "httpd")

	tasks := func() string {
		return first.MustMinictl("service", "ps", "web", "--format", "{{.ID}} {{.Node}} {{.DesiredState}}")
	}
	before, logged := tasks(), map[*lab.Host]int{}
	for _, h := range hosts {
		logged[h] = len(h.Running().Output())
	}

	// Each round takes an address, publishes a record, and asks a replica by name and by its port.
	rounds, tick := 0, time.NewTicker(5*time.Second)
	defer tick.Stop()
	for end := time.Now().Add(*distanceFor); time.Now().Before(end); rounds++ {
		h := hosts[rounds%len(hosts)]
		if _, said, code := h.Minictl("run", "--rm", "--network", "far", "busybox", "wget", "-qO-", "http://web"); code != 0 {
			t.Errorf("%s: run: exit %d: %s", h.Name(), code, said)
		} else if said != "" {
			t.Logf("%s: run: %s", h.Name(), said)
		}

		fetch(t, h, fmt.Sprintf("http://%s:8080", h.Addr()))
		<-tick.C
	}

	if after := tasks(); after != before {
		t.Errorf("replicas moved:\n%s\nwere:\n%s", after, before)
	}

	for _, h := range hosts {
		for line := range strings.Lines(h.Running().Output()[logged[h]:]) {
			switch {
			case strings.Contains(line, "member is down"), strings.Contains(line, "new leader"):
				t.Errorf("%s: %s", h.Name(), line)
			case strings.Contains(line, "WARN"), strings.Contains(line, "ERROR"):
				t.Logf("%s: %s", h.Name(), line)
			}
		}
	}
	t.Logf("after %d rounds:\n%s%s", rounds, first.MustMinictl("node", "ls"), first.MustMinictl("cluster", "status"))
}
