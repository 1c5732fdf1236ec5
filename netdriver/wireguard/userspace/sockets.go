package userspace

import (
	"errors"
	"net"
	"reflect"
	"sync/atomic"

	"golang.zx2c4.com/wireguard/conn"
)

// sockets are wireguard-go's UDP sockets, with a bound on what they take in, and ways around the packets that they would lose.
type sockets struct {
	conn.Bind
	sending, receiving *backlog

	senders atomic.Pointer[senders] // nil until Open
}

// senders share one pair of sockets. A StdNetBind reuses its buffers for addresses, and one that has held an IPv4 address
// takes only four bytes of an IPv6 address. So each family is sent through a copy with buffers of its own.
type senders struct{ v4, v6 conn.StdNetBind }

// Open opens the sockets on a port.
func (s *sockets) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	receivers, port, err := s.Bind.Open(port)
	if err != nil {
		return nil, 0, err
	}

	// The original never sends, and does not yet receive: its locks are free, and its pool of addresses is empty.
	next := new(senders)
	reflect.ValueOf(&next.v4).Elem().Set(reflect.ValueOf(s.Bind).Elem())
	reflect.ValueOf(&next.v6).Elem().Set(reflect.ValueOf(s.Bind).Elem())
	s.senders.Store(next)

	for i, receive := range receivers {
		receivers[i] = func(bufs [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
			s.receiving.wait()
			n, err := receive(bufs, sizes, from)
			s.receiving.add(n)
			return n, err
		}
	}
	return receivers, port, nil
}

// Send sends packets to one endpoint.
func (s *sockets) Send(bufs [][]byte, to conn.Endpoint) error {
	s.sending.begin()
	defer s.sending.end(len(bufs))

	both := s.senders.Load()
	if both == nil {
		return net.ErrClosed
	}

	sender := &both.v4
	if to.DstIP().Is6() {
		sender = &both.v6
	}

	err := sender.Send(bufs, to)
	if retried := new(conn.ErrUDPGSODisabled); err == nil || errors.As(err, retried) {
		return err
	}

	// The kernel refuses a batch whose packets exceed the path's MTU, but fragments single ones. It also refuses the source
	// address that the peer last wrote to, if the host has lost it.
	for i := range bufs {
		if sender.Send(bufs[i:i+1], to) == nil {
			continue
		}
		to = &conn.StdNetEndpoint{AddrPort: to.(*conn.StdNetEndpoint).AddrPort}
		if err := sender.Send(bufs[i:i+1], to); err != nil {
			return err
		}
	}
	return nil
}
