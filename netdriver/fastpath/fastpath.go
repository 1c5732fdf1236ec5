// Package fastpath forwards overlay packets between containers and the host's interface with BPF, bypassing the bridge,
// the VXLAN device and the host's IP stack. Packets that the programs do not recognize take the usual path, which stays
// fully configured. DESIGN.md has the reasons.
//
// The fast path also bypasses the firewall. So each host regularly sends the other hosts, its peers, a probe: a small
// packet that takes the usual path. A probe that passes the firewall gives its sender a lease, the permission to use
// the fast path for a short time.
//
// Each network has its own namespace. A veth pair, the network's uplink, carries packets between it and the host's.
package fastpath

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/runtime/wait"
)

// State says how far a host uses the fast path.
type State struct {
	Obstacle string `json:"obstacle,omitempty"` // why the fast path is off, if it is
	Peers    int    `json:"peers,omitempty"`    // the number of hosts that share a network with this host
	Active   int    `json:"active,omitempty"`   // the number of peers reached by the fast path
}

// Host is the fast path of one data path, which is this host's end of the VXLAN tunnels. Its methods must be called
// from the host's network namespace.
type Host struct {
	programs
	conn   *nl.Conn
	card   nl.Link // the host interface that the tunnels use
	prober *prober

	mu          sync.Mutex
	networks    map[string]*network // by the path of the namespace; nil after Close
	peers       map[peer]bool
	failure     error  // an error of Set, for Probe to report
	lastRenewal uint64 // when the leases were last renewed, in nanoseconds of CLOCK_MONOTONIC
}

// Open attaches the programs to a data path's interface.
func Open(path netdriver.DataPath) (*Host, error) {
	conn, err := nl.Here()
	if err != nil {
		return nil, err
	}
	h := &Host{conn: conn, networks: map[string]*network{}}
	h.self = netip.AddrPortFrom(path.Addr.Unmap(), path.Port)
	if err := h.open(path); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

func (h *Host) open(path netdriver.DataPath) (err error) {
	if h.card, err = findCard(h.conn, path); err != nil {
		return err
	}
	if h.tables, err = newTables(); err != nil {
		return err
	}
	// A probe's payload is only a VXLAN header.
	if h.prober, err = newProber(h.self, h.headers(probeVNI)[vxlanFlags:]); err != nil {
		return err
	}
	// decapsulate unwraps incoming packets. learn reads the next hop's MAC address from outgoing probes.
	return cmp.Or(attach(h.conn, nl.TunnelInFilter, h.decapsulate(), h.card.Index), attach(h.conn, nl.TunnelOutFilter, h.learn(), h.card.Index))
}

// Close returns all packets to the usual path, and removes the links, filters and maps. Later method calls do nothing.
func (h *Host) Close() (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.networks == nil {
		return nil
	}

	for namespace := range h.networks {
		err = errors.Join(err, h.remove(namespace))
	}
	h.networks = nil
	// Without a prober, open has failed before it attached any filter.
	if h.prober != nil {
		h.prober.close()
		err = errors.Join(err, detachCard(h.conn, h.card.Index))
	}
	h.conn.Close()
	return errors.Join(err, h.tables.close())
}

// Probe checks that the filters and uplinks are intact, renews the leases of the peers whose probes have arrived, and
// sends new probes. It must be called every ProbeInterval. After an error, the Host must be closed.
func (h *Host) Probe() (State, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.networks == nil {
		return State{}, nil
	}

	if h.failure != nil {
		return State{}, h.failure
	}
	if name, err := h.conn.Filter(h.card.Index, nl.TunnelOutFilter); err != nil || name == "" {
		return State{}, fmt.Errorf("%s has lost its filters", h.card.Name)
	}
	for _, nw := range h.networks {
		if uplink, _ := h.conn.LinkAt(nw.hostUplink); !uplink.Up {
			return State{}, fmt.Errorf("the link %s is down", nw.uplinkName())
		}
		// Containers that have begun to forward packets, such as a VPN, must receive by the usual path.
		if err := h.excludeRouters(nw); err != nil {
			return State{}, err
		}
	}
	return h.renewLeases(), nil
}

// Prune removes the filters and uplinks that a killed daemon has left in the host's namespace. It must not be called
// while a Host is open.
func Prune(ctx context.Context) error {
	return nl.With(func(c *nl.Conn) error {
		links, err := c.Links()
		if err != nil {
			return err
		}
		for _, link := range links {
			if link.Master == 0 { // a bridge's port has no address, so it cannot be the tunnels' interface
				_ = detachCard(c, link.Index) // the link may just have gone
			}
		}

		// The killed daemon's programs use the uplinks until their leases expire, so wait before deleting the uplinks.
		isUplink := func(link nl.Link) bool { return link.Kind == "veth" && strings.HasPrefix(link.Name, uplinkPrefix) }
		if !slices.ContainsFunc(links, isUplink) || !wait.Sleep(ctx, leaseTime) {
			return ctx.Err()
		}
		return c.DeleteMatching(isUplink)
	})
}
