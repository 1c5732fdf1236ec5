package survey

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/doctor"
)

// stranger looks at a host that is in no cluster with this one: could they be one? It cannot be asked, but its kernel says of a port
// where nobody listens that nobody does, unless something keeps the question from it.
func (s *Survey) stranger(ctx context.Context, host string) (api.DoctorReport, error) {
	report := api.DoctorReport{At: time.Now(), Self: s.cluster().Self().Name}
	to, err := netip.ParseAddr(host)
	if err != nil {
		return report, fmt.Errorf("%q is no address, such as 192.168.66.12: %w", host, errdefs.ErrInvalidArgument)
	}
	from, err := sourceTo(to)
	if err != nil {
		return report, err
	}

	node := s.cluster().Self()
	node.Addr, node.DataPath, node.DataPathPort = netip.AddrPortFrom(from, cluster.ControlPort), from, cluster.DataPathPort
	self := s.hostAmong(ctx, node, []netip.Addr{to})
	there := doctor.Host{Name: host, MTU: self.MTU, Addr: netip.AddrPortFrom(to, cluster.ControlPort), DataPath: netip.AddrPortFrom(to, cluster.DataPathPort)}

	w := doctor.Way{From: self.Name, To: host, MTU: self.MTU}
	var wg sync.WaitGroup
	wg.Go(func() { w.Control = contact(ctx, from, there.Addr) })
	wg.Go(func() { w.Gossip = refusedAt(ctx, from, there.Addr) })
	wg.Go(func() { w.Tunnel = refusedAt(ctx, from, there.DataPath) })

	wg.Go(func() {
		w.Carries = measure(w.MTU, func(sizes []int) []int { return echoes(ctx, from, to, sizes) })
		w.Pings = w.Carries > 0
	})
	wg.Wait()

	switch w.Control {
	case doctor.Closed: // as it has to be before it is in a cluster
		w.Control = doctor.Answered
	case doctor.Answered: // who listens by TCP listens by UDP, too, and is silent there
		w.Gossip, w.Tunnel = doctor.Packets{}, doctor.Packets{}
	}

	facts := doctor.Facts{Hosts: []doctor.Host{self, there}, Ways: []doctor.Way{w, expected(there, self)}}
	report.Steps, report.Findings = doctor.Steps(facts), doctor.Diagnose(facts)
	return report, nil
}

// expected is how the way from another host to this one will be, as far as this one's rules tell.
func expected(from, to doctor.Host) doctor.Way {
	refuses := func(proto string, at netip.AddrPort) bool {
		return to.Refuses(doctor.Port{Proto: proto, Number: at.Port()}, false)
	}
	w := doctor.Way{From: from.Name, To: to.Name, Control: doctor.Answered}
	if refuses("tcp", to.Addr) {
		w.Control = doctor.Silent
	}
	w.Gossip = doctor.Packets{Tried: true, Taken: !refuses("udp", to.Addr)}
	w.Tunnel = doctor.Packets{Tried: true, Taken: !refuses("udp", to.DataPath)}
	return w
}

// sourceTo is this host's address on the way to another. No packet is sent.
func sourceTo(to netip.Addr) (netip.Addr, error) {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, cluster.ControlPort)))
	if err != nil {
		return netip.Addr{}, fmt.Errorf("this host has no way to %s: %w: %w", to, err, errdefs.ErrFailedPrecondition)
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
}

// refusedAt sends packets to a port by UDP until the host says that nobody listens there (RFC 1122, 4.1.3.1): then they arrive.
func refusedAt(ctx context.Context, from netip.Addr, to netip.AddrPort) doctor.Packets {
	p := doctor.Packets{Tried: true}
	c, err := net.DialUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), net.UDPAddrFromAddrPort(to))
	if err != nil {
		return p
	}
	defer c.Close()

	b := make([]byte, 1)
	for range rounds {
		if ctx.Err() != nil {
			break
		}
		_, err := c.Write(nil)
		p.Held = errors.Is(err, unix.EPERM)
		_ = c.SetReadDeadline(time.Now().Add(roundTime))
		if err == nil {
			_, err = c.Read(b)
		}
		if errors.Is(err, unix.ECONNREFUSED) {
			p.Arrived, p.Taken, p.Source = true, true, from
			break
		}
	}
	return p
}
