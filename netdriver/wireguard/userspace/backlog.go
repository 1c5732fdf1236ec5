package userspace

import (
	"sync"
	"time"
)

const (
	// maxBacklog is how many packets may be on their way through the process in one direction.
	maxBacklog = 512

	// stall is how long a full backlog may go without any delivery before its packets count as dropped.
	stall = 2 * time.Millisecond
)

// backlog counts the packets inside wireguard-go in one direction, from the TUN device to the UDP socket or back, to
// bound their memory. A delivery is a write of packets to the kernel. wireguard-go gives each packet 64 KiB, and would
// queue over 100,000 of them if they come faster than they leave. While the backlog is full, packets wait in the
// kernel, which drops the excess.
//
// wireguard-go does not report dropped packets, so the count is an upper bound. wait resets the count after a stall.
type backlog struct {
	mu         sync.Mutex
	packets    int
	delivering int           // deliveries in progress, which may block for long
	delivered  int           // deliveries that have ended
	room       chan struct{} // closed once the backlog is half empty; nil if nobody waits
}

// add counts packets that have come in.
func (b *backlog) add(packets int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.packets += packets
}

// begin and end enclose the delivery of packets.
func (b *backlog) begin() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delivering++
}

func (b *backlog) end(packets int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.delivering--
	b.delivered++
	b.set(max(b.packets-packets, 0))
}

// set changes the count. Callers hold mu.
func (b *backlog) set(packets int) {
	b.packets = packets
	if packets <= maxBacklog/2 && b.room != nil {
		close(b.room)
		b.room = nil
	}
}

// wait returns when more packets may come in.
func (b *backlog) wait() {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.packets >= maxBacklog && b.room == nil {
		b.room = make(chan struct{})
	}

	for b.room != nil {
		room, before := b.room, b.delivered
		b.mu.Unlock()
		select {
		case <-room:
		case <-time.After(stall):
		}
		b.mu.Lock()

		// No delivery has run during the whole stall, so wireguard-go has dropped the packets that are still counted.
		if b.room == room && b.delivering == 0 && b.delivered == before {
			b.set(0)
		}
	}
}
