package transport

import (
	"bytes"
	"fmt"
	"net"
	"sync"

	"github.com/containerd/errdefs"
)

// A probe is a UDP packet with a token that the receiver expects. A join and `minictl doctor` use probes to test
// whether UDP gets through to a host's control port. Probes share the socket with gossip, which must not see them.

// ProbeToken distinguishes the probes of different members.
type ProbeToken [16]byte

// probeMark starts every probe. No gossip packet starts with it.
const probeMark = "minictl probe "

// Packet returns the probe with this token.
func (t ProbeToken) Packet() []byte { return append([]byte(probeMark), t[:]...) }

// ParseProbe returns the token of a packet that is a probe.
func ParseProbe(packet []byte) (ProbeToken, bool) {
	rest, is := bytes.CutPrefix(packet, []byte(probeMark))
	if !is || len(rest) != len(ProbeToken{}) {
		return ProbeToken{}, false
	}
	return ProbeToken(rest), true
}

// probed is the UDP socket, with probes filtered out of its reads.
type probed struct {
	net.PacketConn
	mu      sync.Mutex
	awaited map[ProbeToken]func()
}

// ReadFrom implements net.PacketConn.
func (p *probed) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		n, from, err := p.PacketConn.ReadFrom(b)
		if err != nil || !p.takes(b[:n]) {
			return n, from, err
		}
	}
}

// takes reports whether packet is a probe, and if so calls the function that HearProbes has registered for its token.
func (p *probed) takes(packet []byte) bool {
	token, is := ParseProbe(packet)
	if !is {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if heard := p.awaited[token]; heard != nil {
		heard()
	}
	return true
}

// HearProbes calls heard for each UDP probe with this token until stop is called. heard must not block.
func (t *Transport) HearProbes(token ProbeToken, heard func()) (stop func()) {
	t.udp.mu.Lock()
	defer t.udp.mu.Unlock()
	if t.udp.awaited == nil {
		t.udp.awaited = map[ProbeToken]func(){}
	}
	t.udp.awaited[token] = heard
	return func() {
		t.udp.mu.Lock()
		defer t.udp.mu.Unlock()
		delete(t.udp.awaited, token)
	}
}

// SendProbe sends one packet to a member's port by UDP, from this host's own.
func (t *Transport) SendProbe(id string, token ProbeToken) error {
	addr, ok := t.cfg.Peers.Address(id)
	if !ok {
		return fmt.Errorf("send a probe to node %s: no such member: %w", id, errdefs.ErrNotFound)
	}
	if err := t.SendPacket(id, addr, token.Packet()); err != nil {
		return fmt.Errorf("send a probe to node %s: %w", id, err)
	}
	return nil
}
