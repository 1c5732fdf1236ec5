package admission

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/paths"
)

// Firewall filters the tunnels' packets.
type Firewall interface {
	SetBarred(ctx context.Context, tunnels []firewall.Tunnel) error
}

// blockedTunnels are the tunnels that the firewall was last told to drop.
type blockedTunnels struct {
	mu      sync.Mutex
	tunnels []firewall.Tunnel
}

// Admit refuses a worker's container on a network that is closed to workers, unless a manager has ordered the container
// there. The other hosts would reject the container's endpoint record.
func (v *Validator) Admit(ctx context.Context, n *catalog.Network, container string) error {
	self := v.cfg.Cluster.Self()
	if !n.ClosedToWorkers() || !self.IsWorker() {
		return nil
	}

	tasks, err := object.Tasks(ctx, v.cfg.Store, false) // as the agent sees them, whatever the epoch
	if err != nil {
		return err
	}

	if slices.ContainsFunc(tasks, func(t *object.Task) bool {
		return t.Node == string(self.ID) && t.Called(container) && !t.Ended() && attachment(t, n.ID) != nil
	}) {
		return nil
	}

	grants, err := object.Grants(ctx, v.cfg.Store, string(self.ID))
	isGranted := func(g *object.Grant) bool { return g.Container == container && slices.Contains(g.Networks, n.ID) }
	if err != nil || slices.ContainsFunc(grants, isGranted) {
		return err
	}
	return apierror.Forbidden("network %[1]s is closed to workers' own containers, and %[2]s is a worker.\n"+
		"Run the container on a manager or as a service, or open the network from a manager:\n    minictl network update --workers=true %[1]s", n.Name, self.Name)
}

// CutOff lists, as "NAME on HOST", the containers that would lose a network if it were closed to workers: the
// containers that workers have started by themselves.
func (v *Validator) CutOff(network string) (containers []string) {
	v.mu.Lock()
	defer v.mu.Unlock()

	f, members := v.current(), v.cfg.Cluster.Members()
	for _, r := range v.cfg.Records.Records(network) {
		if r.Worker && !f.isOrdered(r, network) {
			containers = append(containers, printable(r.Name)+" on "+cluster.NameOf(members, string(r.Owner)))
		}
	}

	slices.Sort(containers)
	return containers
}

// isOrdered reports whether a manager has put a record's container on a network: as a task, or as a one-off with a grant.
func (f *facts) isOrdered(r cluster.Owned, network string) bool {
	// Unlike taskOf, this does not wait for the status of a task with a custom name, which may come after its first packets.
	isOwnersTask := func(t *object.Task) bool { return t.Node == string(r.Owner) && attachment(t, network) != nil }
	return attachment(f.taskOf(r), network) != nil ||
		slices.ContainsFunc(f.named[r.Name], isOwnersTask) ||
		slices.Contains(f.granted(r.Owner, network), r.Name)
}

// granted returns the names of a host's one-offs that may use a network.
func (f *facts) granted(host cluster.NodeID, network string) (containers []string) {
	for _, grant := range f.grants.all {
		if grant.Node == string(host) && slices.Contains(grant.Networks, network) {
			containers = append(containers, grant.Container)
		}
	}
	return containers
}

// printable makes a worker's text safe for a terminal.
func printable(text string) string {
	quoted := strconv.QuoteToASCII(text)
	return quoted[1 : len(quoted)-1]
}

// Block has the firewall drop the packets that workers send into closed networks on which they have no task. Without a record
// such a worker gets no answers, but could still send.
func (v *Validator) Block(ctx context.Context) error {
	v.blockedTunnels.mu.Lock()
	defer v.blockedTunnels.mu.Unlock()

	var tunnels []firewall.Tunnel
	self, members := v.cfg.Cluster.Self().ID, v.cfg.Cluster.Members()
	if slices.ContainsFunc(members, func(m cluster.Member) bool { return m.IsWorker() }) {
		v.mu.Lock()
		tunnels = v.current().barred(self, members)
		v.mu.Unlock()
	}

	if slices.Equal(tunnels, v.blockedTunnels.tunnels) {
		return nil
	}

	err := v.cfg.Firewall.SetBarred(ctx, tunnels)
	if err == nil {
		v.blockedTunnels.tunnels = tunnels
	}
	return err
}

// barred returns the tunnels from workers into the closed networks on which they have no task and no grant.
func (f *facts) barred(self cluster.NodeID, members []cluster.Member) (tunnels []firewall.Tunnel) {
	encrypts := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == self && m.Tunnel.Key != nil })

	for id, n := range f.networks.all {
		if !n.ClosedToWorkers() && !n.Edge {
			continue
		}

		// Allow by address rather than by host, so that a worker cannot get another host blocked by claiming that
		// host's address.
		allowed := map[netip.Addr]bool{}
		for _, m := range members {
			hasTask := slices.ContainsFunc(f.onHost[m.ID], func(t *object.Task) bool { return attachment(t, id) != nil })
			isTrusted := !m.IsWorker() || m.ID == self
			if isTrusted || hasTask || len(f.granted(m.ID, id)) > 0 || n.Edge && f.onEdge(m.ID, id) {
				for _, from := range sources(m.Node, encrypts) {
					allowed[from] = true
				}
			}
		}

		for _, m := range members {
			for _, from := range sources(m.Node, encrypts) {
				if from.IsValid() && !allowed[from] {
					tunnels = append(tunnels, firewall.Tunnel{From: from, VNI: n.VNI})
				}
			}
		}
	}
	return tunnels
}

// sources returns the addresses that a node's VXLAN packets may come from.
func sources(n cluster.Node, encrypts bool) []netip.Addr {
	all := []netip.Addr{n.DataPath.Unmap()}
	if encrypts {
		all = append(all, paths.Addresses(n.ID.Number())...)
	}

	return all
}
