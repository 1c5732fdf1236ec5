package memnet

import (
	"net/netip"
	"time"
)

// What Linux adds to the bytes, on Ethernet with IPv4.
const (
	udpHeaders = 42
	tcpHeaders = 66
	delayedAck = 40 * time.Millisecond // an answer within this time carries the acknowledgement
	keepAlive  = 5 * time.Second       // see package transport; both ends probe, and each probe is answered

	openAndClose = 7 // packets
)

// Traffic is what has passed a host's interface in both directions, with the headers.
type Traffic struct{ Bytes, Packets int }

// Traffic returns a host's traffic so far. It includes the packets that TCP sends by itself, except retransmissions.
func (n *Net) Traffic(host netip.Addr) Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()

	for f := range n.flows {
		n.settle(f)
	}
	return n.traffic[host]
}

// flow is an open connection, as far as it causes packets without data. It is guarded by Net.mu.
type flow struct {
	ends    Link
	quiet   time.Time // since its last packet
	unacked *half     // that carried the last write, if nothing has acknowledged it
}

// count adds packets between two hosts. The caller holds n.mu.
func (n *Net) count(ends Link, packets, bytes int) {
	for _, host := range ends {
		was := n.traffic[host]
		n.traffic[host] = Traffic{was.Bytes + bytes, was.Packets + packets}
	}
}

// settle counts what a connection has sent by itself since its last write. The caller holds n.mu.
func (n *Net) settle(f *flow) {
	idle := time.Since(f.quiet)
	bare := 4 * int(idle/keepAlive)
	f.quiet = f.quiet.Add(idle.Truncate(keepAlive))

	if f.unacked != nil && idle >= delayedAck {
		bare, f.unacked = bare+1, nil
	}
	n.count(f.ends, bare, bare*tcpHeaders)
}

func (n *Net) opened(ends Link) *flow {
	n.mu.Lock()
	defer n.mu.Unlock()

	f := &flow{ends: ends, quiet: time.Now()}
	n.flows[f] = true
	n.count(ends, openAndClose, openAndClose*tcpHeaders)
	return f
}

func (n *Net) wrote(f *flow, h *half, size int) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.settle(f)
	packets := size/segment + 1
	if f.unacked == h { // every second packet is acknowledged at once
		packets, h = packets+1, nil
	}

	n.count(f.ends, packets, size+packets*tcpHeaders)
	f.quiet, f.unacked = time.Now(), h
}

func (n *Net) closed(f *flow) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.settle(f)
	delete(n.flows, f)
}
