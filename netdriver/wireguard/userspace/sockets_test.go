package userspace

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"

	"golang.zx2c4.com/wireguard/conn"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// Packets of any sizes arrive whole and in order, whichever trains they form.
func TestSockets(t *testing.T) {
	netdrivertest.NewNS(t)
	s := &sockets{sending: new(backlog), receiving: new(backlog)}
	receivers, port, err := s.Open(7947)
	if err != nil {
		t.Fatal(err)
	}
	receive, own := receivers[len(receivers)-1], netip.MustParseAddr("127.0.0.9")

	var sent [][]byte
	for i, size := range slices.Concat([]int{32, 148, 148, 32, 32, 1400}, slices.Repeat([]int{1400}, 50), slices.Repeat([]int{96}, 70), []int{9000}) {
		sent = append(sent, bytes.Repeat([]byte{byte(i)}, size))
	}
	if err := s.Send(sent, &endpoint{peer: netip.AddrPortFrom(own, port)}); err != nil {
		t.Fatal(err)
	}

	bufs, sizes, from := make([][]byte, s.BatchSize()), make([]int, s.BatchSize()), make([]conn.Endpoint, s.BatchSize())
	for i := range bufs {
		bufs[i] = make([]byte, 1<<16)
	}
	for got := 0; got < len(sent); {
		n, err := receive(bufs, sizes, from)
		if err != nil {
			t.Fatal(err)
		}
		for i := range n {
			if !bytes.Equal(bufs[i][:sizes[i]], sent[got]) || from[i].SrcIP() != own {
				t.Fatalf("packet %d has %d of %d bytes, and was sent to %s", got, sizes[i], len(sent[got]), from[i].SrcIP())
			}
			got++
		}
	}

	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := receive(bufs, sizes, from); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
