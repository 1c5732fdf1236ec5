package container

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
)

// The names and their forms are docker's (libcontainer's links of 2013): programs from then look for them.
func TestLinkEnvironment(t *testing.T) {
	ports := func(list ...string) (out []network.Port) {
		for _, p := range list {
			out = append(out, network.MustParsePort(p))
		}
		return out
	}

	for _, c := range []struct {
		ports []network.Port
		want  string
	}{
		{nil, "DB_1_NAME=/web/db-1 DB_1_ENV_A=b=c"},
		{ports("53/udp", "53/tcp"), "DB_1_PORT=tcp://172.17.0.2:53 " +
			"DB_1_PORT_53_TCP=tcp://172.17.0.2:53 DB_1_PORT_53_TCP_ADDR=172.17.0.2 DB_1_PORT_53_TCP_PORT=53 DB_1_PORT_53_TCP_PROTO=tcp " +
			"DB_1_PORT_53_UDP=udp://172.17.0.2:53 DB_1_PORT_53_UDP_ADDR=172.17.0.2 DB_1_PORT_53_UDP_PORT=53 DB_1_PORT_53_UDP_PROTO=udp " +
			"DB_1_NAME=/web/db-1 DB_1_ENV_A=b=c"},
	} {
		l := Link{Name: "/web/db-1", Address: netip.MustParseAddr("172.17.0.2"), Ports: c.ports, Env: []string{"PATH=/bin", "HOME=/", "A=b=c", "bare"}}
		if got := strings.Join(l.Environment(), " "); got != c.want {
			t.Errorf("%v:\n%s, want\n%s", c.ports, got, c.want)
		}
	}

	l := Link{Name: "/web/db", Address: netip.MustParseAddr("172.17.0.2"), Ports: ports("8002/tcp", "8000/tcp", "8001/tcp", "9000/tcp", "9001/tcp")}
	got := strings.Join(l.Environment(), " ")
	const want = "DB_PORT_8000_TCP_START=tcp://172.17.0.2:8000 DB_PORT_8000_TCP_PORT_START=8000 DB_PORT_8000_TCP_END=tcp://172.17.0.2:8002 DB_PORT_8000_TCP_PORT_END=8002" +
		" DB_PORT_9000_TCP_START="
	if !strings.Contains(got, want) {
		t.Errorf("no %s in %s", want, got)
	}
}
