package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

const procNetTCP = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0
   1: 0300000A:0050 6401A8C0:C350 01 00000000:00000000 00:00000000 00000000     0        0 2 1 0 20 4 30 10 -1
   2: 0300000A:0050 6501A8C0:C351 06 00000000:00000000 03:00000000 00000000     0        0 0 3 0
   3: 0100007F:0050 0100007F:C352 01 00000000:00000000 00:00000000 00000000     0        0 3 1 0 20 4 30 10 -1
   4: 0300000A:D431 0500000A:1538 01 00000000:00000000 00:00000000 00000000     0        0 4 1 0 20 4 30 10 -1
`

const procNetTCP6 = `  sl  local_address                         remote_address                        st
   0: 00000000000000000000000000000000:1F90 00000000000000000000000000000000:0000 0A
   1: 0000000000000000FFFF00000300000A:1F90 0000000000000000FFFF00006401A8C0:C350 01
   2: 0000000000000000FFFF00000100007F:1F90 0000000000000000FFFF00000100007F:C351 01
   3: 00000000000000000000000001000000:1F90 00000000000000000000000001000000:C352 01
   4: 000080FE0000000000000000050000FE:1F90 000080FE0000000000000000060000FE:C353 01
`

// Only who has connected from elsewhere to a server of the container is waited for: not its own connections to a database,
// nor a health check's.
func TestClients(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{procNetTCP: 1, procNetTCP6: 2, "": 0, "torn": 0} {
		var c count
		if err := readSockets(strings.NewReader(text), c.add); c.clients() != want || err != nil {
			t.Errorf("%d clients, %v; want %d of\n%s", c.clients(), err, want, text)
		}
	}
}

func FuzzReadSockets(f *testing.F) {
	f.Add(procNetTCP)
	f.Add(procNetTCP6)
	f.Fuzz(func(t *testing.T, text string) {
		var c count
		err := readSockets(strings.NewReader(text), c.add)
		n := c.clients()
		if lines := strings.Count(text, "\n") + 1; err == nil && (n < 0 || n > lines) {
			t.Errorf("%d clients in %d lines", n, lines)
		}
	})
}

func TestInUse(t *testing.T) {
	const sockstat = "sockets: used 13\nTCP: inuse 1 orphan 4 tw 0 alloc 70 mem 0\nUDP: inuse 2 mem 250\n"
	if got := inUse(sockstat); got != "TCP:1UDP:2" {
		t.Errorf("got %q", got)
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
