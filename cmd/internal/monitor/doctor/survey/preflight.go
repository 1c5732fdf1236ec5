package survey

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// preflight checks whether this host could form a cluster with another. The other daemon cannot be asked, so the check
// relies on its kernel: a port is reachable if the kernel reports it as closed.
func (s *Survey) preflight(ctx context.Context, host string, encrypt bool) (api.DoctorReport, error) {
	report := api.DoctorReport{At: time.Now(), Self: s.cluster.Self().Name}
	to, err := netip.ParseAddr(host)
	if err != nil {
		return report, fmt.Errorf("%q is not an IP address, such as 192.168.66.12: %w", host, errdefs.ErrInvalidArgument)
	}
	from, err := sourceTo(to)
	if err != nil {
		return report, err
	}

	member := s.cluster.Self()
	own := candidate(member.Name, from, encrypt)
	own.Witness, own.DialOut, own.Routes = member.Witness, member.DialOut, member.Routes
	self := s.hostAmong(ctx, own, []netip.Addr{to})
	if !member.DataPath.IsValid() && !self.Witness && !encrypt { // a member's port is checked by every survey
		s.openSender(&self, vtep{at: self.DataPath, port: &s.port}).Close()
	}

	peer := identity(candidate(host, to, encrypt))
	peer.MTU = self.MTU

	w := doctor.Path{From: self.Name, To: host, MTU: self.MTU}
	var wg sync.WaitGroup
	wg.Go(func() { w.Control = contact(ctx, from, peer.Addr) })
	wg.Go(func() { w.Gossip = refusedAt(ctx, from, peer.Addr) })
	wg.Go(func() { w.Tunnel = refusedAt(ctx, from, peer.DataPath) })
	wg.Go(func() {
		w.PathMTU = searchMTU(w.MTU, func(sizes []int) []int { return ping(ctx, from, to, sizes) })
		w.Pings = w.PathMTU > 0
	})
	wg.Wait()

	switch w.Control {
	case doctor.Closed: // expected of a host that is in no cluster yet
		w.Control = doctor.Answered
	case doctor.Answered: // its daemon also holds the UDP ports and ignores our probes
		w.Gossip, w.Tunnel = doctor.Packets{}, doctor.Packets{}
	}

	facts := doctor.Facts{Hosts: []doctor.Host{self, peer}, Paths: []doctor.Path{w, expected(peer, self)}}
	report.Steps, report.Findings = doctor.Steps(facts), doctor.Diagnose(facts)
	for i, f := range report.Findings {
		if problem.TunnelPort.Is(f) && !encrypt {
			report.Findings[i].Advice = strings.TrimSpace(f.Advice + " An encrypted cluster uses another port, which --encrypt checks.")
		}
	}

	report.Findings = append(report.Findings, wouldBeInClear(own, candidate(host, to, encrypt))...)
	if !member.DataPath.IsValid() && !api.Public(from) && api.Public(to) {
		report.Findings = append(report.Findings, doctor.BehindNAT(self.Name, from, to))
	}
	return report, nil
}

// candidate returns the record of a host that joins with the default ports. Seen from outside, WireGuard's port is then just the
// one that carries containers' traffic, in the place of VXLAN's.
func candidate(name string, at netip.Addr, encrypt bool) cluster.Node {
	n := cluster.Node{Name: name, Addr: netip.AddrPortFrom(at, cluster.ControlPort), DataPath: at, DataPathPort: cluster.DataPathPort}
	n.Tunnel.Encrypted = encrypt
	if encrypt {
		n.DataPathPort = n.TunnelAddr().Port()
	}
	return n
}

// expected predicts the path from another host to this one from this host's firewall rules.
func expected(from, to doctor.Host) doctor.Path {
	refuses := func(proto string, at netip.AddrPort) bool {
		return to.Refuses(doctor.Port{Proto: proto, Number: at.Port()}, false)
	}
	w := doctor.Path{From: from.Name, To: to.Name, Control: doctor.Answered}
	if refuses("tcp", to.Addr) {
		w.Control = doctor.Silent
	}
	w.Gossip = doctor.Packets{Tried: true, Accepted: !refuses("udp", to.Addr)}
	w.Tunnel = doctor.Packets{Tried: true, Accepted: !refuses("udp", to.DataPath)}
	return w
}

// sourceTo returns the source address that this host would use to reach to. It sends no packet.
func sourceTo(to netip.Addr) (netip.Addr, error) {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, cluster.ControlPort)))
	if err != nil {
		return netip.Addr{}, fmt.Errorf("this host has no route to %s: %w: %w", to, err, errdefs.ErrFailedPrecondition)
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
}

// refusedAt probes a closed UDP port. An ICMP port unreachable reply (RFC 1122, 4.1.3.1) proves that packets arrive.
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
		p.BlockedOut = errors.Is(err, unix.EPERM)
		_ = c.SetReadDeadline(time.Now().Add(roundTime))
		if err == nil {
			_, err = c.Read(b)
		}
		if errors.Is(err, unix.ECONNREFUSED) {
			p.Arrived, p.Accepted, p.Source = true, true, from
			break
		}
	}
	return p
}
