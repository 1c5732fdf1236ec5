package firewall

import (
	"context"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/netdriver/nl"
)

// flushUDP deletes the conntrack entries of UDP flows to the changed ports.
func flushUDP(ctx context.Context, changed []Port) error {
	_, err := nl.DeleteFlows(ctx, func(f nl.Flow) bool { return staleUDP(f, changed) })
	return err
}

// restore writes a table that was missing or wrong, and deletes the flows that began meanwhile. Callers hold mu.
func (f *Firewall) restore(ctx context.Context) error {
	if err := f.write(ctx, f.spec); err != nil {
		return err
	}
	if err := flushUntranslated(ctx, f.spec); err != nil {
		f.log.WarnContext(ctx, "flows that began while the packet rules were missing stay untranslated until they expire", "err", err)
	}
	return nil
}

// flushUntranslated deletes the conntrack entries created while the rules were missing, because a flow keeps the
// translation of its first packet. TCP entries stay, since those connections end on their own.
func flushUntranslated(ctx context.Context, sp spec) error {
	ports := slices.DeleteFunc(sp.activePorts(), func(p Port) bool { return p.Proto != "udp" })
	var inside []netip.Prefix // the container subnets whose outbound packets are masqueraded
	for _, f := range families {
		inside = append(inside, masqueraded(f, sp.sortedBridges())...)
	}

	// With nil as the previous ports, all UDP ports of the routing mesh count as changed. The filter is nil if there
	// are none.
	staleMesh := staleMeshFlows(nil, sp.mesh.Ports, sp.mesh.Transit)

	_, err := nl.DeleteFlows(ctx, func(f nl.Flow) bool {
		missedMasquerade := f.Proto != protocols["tcp"] && f.Reply.Dst == f.Orig.Src &&
			slices.ContainsFunc(inside, func(p netip.Prefix) bool { return p.Contains(f.Orig.Src.Addr()) })
		return missedMasquerade || staleUDP(f, ports) || (staleMesh != nil && staleMesh(f))
	})
	return err
}

// staleUDP reports whether f is a UDP flow to a changed host port, so that its translation, or lack of one, is out of
// date. A flow with only its source rewritten is in transit to another machine and is not stale.
func staleUDP(f nl.Flow, changed []Port) bool {
	if f.Proto != protocols["udp"] {
		return false
	}

	inTransit := f.Reply.Src == f.Orig.Dst && f.Reply.Dst != f.Orig.Src
	for _, p := range changed {
		k, err := p.key()
		if err != nil || f.Orig.Dst.Port() != k.port || f.Orig.Dst.Addr().Is4() != k.is4 {
			continue
		}
		// An invalid k.ip means that the port is published on all addresses of the host.
		if (!k.ip.IsValid() || k.ip == f.Orig.Dst.Addr()) && !inTransit {
			return true
		}
	}
	return false
}
