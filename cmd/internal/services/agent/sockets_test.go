package agent

import (
	"net/netip"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/netdriver/sockets"
)

// Only who has connected from elsewhere to a server of the container is waited for: not its own connections to a database,
// nor a health check's.
func TestClients(t *testing.T) {
	t.Parallel()
	const timeWait = 6

	pooled := connectionID{netip.MustParseAddrPort("10.0.0.3:80"), netip.MustParseAddrPort("192.168.1.100:50004")}
	c := count{skip: map[connectionID]bool{pooled: true}}
	for _, s := range []struct {
		local, remote string
		state         sockets.State
	}{
		{"10.0.0.3:80", "192.168.1.100:50000", sockets.Established},
		{pooled.local.String(), pooled.remote.String(), sockets.Established},
		{"0.0.0.0:80", "0.0.0.0:0", sockets.Listening},
		{"[fe80::5]:80", "[fe80::6]:50003", sockets.Established},
		{"10.0.0.3:80", "192.168.1.101:50001", timeWait},
		{"127.0.0.1:80", "127.0.0.1:50002", sockets.Established},
		{"[::1]:80", "[::1]:50002", sockets.Established},
		{"10.0.0.3:54321", "10.0.0.5:5432", sockets.Established},
	} {
		c.add(sockets.Socket{Local: netip.MustParseAddrPort(s.local), Remote: netip.MustParseAddrPort(s.remote), State: s.state})
	}

	if n := c.clients(); n != 2 {
		t.Errorf("%d clients, want 2", n)
	}

	// The server has closed two connections. One client lacks only the FIN, and the other a part of its answer.
	for _, queued := range []uint64{1, 5000} {
		c.add(sockets.Socket{Local: pooled.local, Remote: netip.MustParseAddrPort("192.168.1.102:50005"), State: sockets.Flushing, Queued: queued})
	}
	if n := c.clients(); n != 3 {
		t.Errorf("%d clients with a download, want 3", n)
	}
}

// A container is ready when it listens on the ports that lead to it, for others than itself.
func TestListens(t *testing.T) {
	t.Parallel()
	tcp, udp := port{network.TCP, 80}, port{network.UDP, 53}
	published := func(all ...port) (out []swarm.PortConfig) {
		for _, p := range all {
			out = append(out, swarm.PortConfig{Protocol: p.proto, TargetPort: p.number})
		}
		return out
	}

	for _, c := range []struct {
		open   map[port]bool
		wanted []swarm.PortConfig
		want   bool
	}{
		{nil, nil, false},
		{map[port]bool{udp: true}, nil, true},
		{map[port]bool{udp: true}, published(tcp), false},
		{map[port]bool{tcp: true}, published(tcp), true},
		{map[port]bool{tcp: true}, published(tcp, udp), false},
		{map[port]bool{tcp: true, udp: true}, published(tcp, udp), true},
	} {
		if got := listens(c.open, c.wanted); got != c.want {
			t.Errorf("open %v, published %v: %v", c.open, c.wanted, got)
		}
	}
}

// A container that shall have servers and opens no port at all is still starting, however short an update watches it.
func TestReady(t *testing.T) {
	t.Parallel()
	http, debug := port{network.TCP, 80}, port{network.TCP, 9000}
	published := []swarm.PortConfig{{Protocol: network.TCP, TargetPort: 80}}
	const limit = 5 * time.Second
	for _, c := range []struct {
		open   map[port]bool
		wanted []swarm.PortConfig
		ran    time.Duration
		want   bool
	}{
		{nil, published, 6 * time.Second, false},
		{nil, published, time.Minute, true},
		{map[port]bool{http: true}, published, 0, true},
		{map[port]bool{debug: true}, published, time.Second, false},
		{map[port]bool{debug: true}, published, limit, true},
		{nil, nil, time.Second, false},
		{nil, nil, limit, true},
	} {
		if got := ready(c.open, c.wanted, c.ran, limit); got != c.want {
			t.Errorf("open %v, published %v, after %v: %v", c.open, c.wanted, c.ran, got)
		}
	}
}
