package networks

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/antispoof"
)

// checkHubsHold refuses a network on which hubs could not be enforced.
func (ns *Networks) checkHubsHold(n *catalog.Network) error {
	const instead = "Put the projects on a new network:\n    minictl network create -d overlay NAME"
	isUnguarded, _ := antispoof.Off(n.Options) // an invalid value is refused when the network is created
	switch {
	case n.Driver != netdriver.TypeOverlay || !n.Global():
		return apierror.Invalid("only overlay networks can have a hub, and %s has the driver %s. %s", n.Name, n.Driver, instead)
	case n.Ingress || n.Edge:
		return apierror.Invalid("network %s is minictl's own, and cannot have a hub. %s", n.Name, instead)
	case isUnguarded:
		return apierror.Invalid("network %s cannot have a hub: with %s=false, a container can pose as any other. %s",
			n.Name, antispoof.Option, instead)
	case !ns.isSettled():
		// The previous release would neither update the ports' filters nor remove them.
		return apierror.Conflict("network %s cannot get a hub while an upgrade may still go back: "+
			"try again when minictl cluster upgrade has finished", n.Name)
	}
	return nil
}

// stacksOn returns the stacks that have a service on a network. It reads the containers' label, by which hosts enforce the hubs.
func (g *Global) stacksOn(ctx context.Context, n *catalog.Network) (stacks []string, err error) {
	services, err := object.Services(ctx, g.store, store.ReadFromLeader)
	if err != nil {
		return nil, g.quorum.Explain("update network "+n.Name, err)
	}
	for _, s := range services {
		task := &s.Spec.TaskTemplate
		if attached(task, n.ID) && task.ContainerSpec != nil && task.ContainerSpec.Labels[api.LabelStack] != "" {
			stacks = append(stacks, task.ContainerSpec.Labels[api.LabelStack])
		}
	}
	return xslices.SortedUnique(stacks), nil
}

// changeHubs returns a network's hubs after a request. It refuses a name that is neither a hub nor one of the stacks on the network:
// a mistyped hub would cut everybody off.
func changeHubs(n *catalog.Network, req api.NetworkUpdateRequest, stacks []string) (api.Hubs, error) {
	for _, name := range slices.Concat(req.AddHubs, req.RemoveHubs) {
		isRemoved := slices.Contains(req.RemoveHubs, name)
		switch {
		case isRemoved && slices.Contains(req.AddHubs, name):
			return nil, apierror.Invalid("stack %s is given to both --hub and --hub-rm", name)
		case slices.Contains(n.Hubs, name) || slices.Contains(stacks, name):
		case isRemoved && len(n.Hubs) == 0:
			return nil, apierror.Invalid("network %s has no hub", n.Name)
		case isRemoved:
			return nil, apierror.Invalid("%q is no hub of network %s: give --hub-rm one of %s", name, n.Name, strings.Join(n.Hubs, ", "))
		case len(stacks) == 0:
			return nil, apierror.Invalid("no stack has a service on network %s: deploy %q on it first", n.Name, name)
		default:
			return nil, apierror.Invalid("no stack %q has a service on network %s: give --hub one of %s, or deploy that stack first",
				name, n.Name, strings.Join(stacks, ", "))
		}
	}

	hubs := xslices.SortedUnique(slices.Concat(n.Hubs, api.Hubs(req.AddHubs)))
	return slices.DeleteFunc(hubs, func(name string) bool { return slices.Contains(req.RemoveHubs, name) }), nil
}

// setIsolation tells the overlay driver which endpoints may exchange frames. If this host's copy of the store lacks the network, the
// hubs of known count. Without that, the driver keeps what it has. as.mu must be held.
func (as *Attachments) setIsolation(ctx context.Context, networkID string, known *catalog.Network) error {
	n := &catalog.Network{}
	if _, err := store.GetJSON(ctx, as.store, catalog.KeyNetwork+networkID, store.ReadLocal, n); err != nil || n.ID == "" {
		n = known
	}
	if n == nil || n.VNI == 0 { // no overlay, or the partial record of NetworkOf
		return nil
	}

	var want netdriver.Isolation
	if len(n.Hubs) > 0 {
		want = netdriver.Isolation{Allows: n.Hubs.Allow, Local: as.localMembers(networkID), Remote: as.remoteMembers(networkID)}
	}
	return as.overlay.SetIsolation(ctx, netdriver.NetworkID(networkID), want)
}

// localMembers returns the endpoints that this host's containers have on a network.
func (as *Attachments) localMembers(networkID string) (members []netdriver.Member) {
	for _, use := range as.containers.EndpointsOn(networkID) {
		ep := use.Endpoint
		members = append(members, netdriver.Member{ID: netdriver.EndpointID(ep.ID), MAC: ep.HardwareAddr(), Group: as.stackOf(use.ContainerID)})
	}
	return members
}

// remoteMembers returns a network's endpoints on the other live hosts.
func (as *Attachments) remoteMembers(networkID string) (members []netdriver.Member) {
	self := as.cluster.Self().ID
	for _, r := range as.records.Records(networkID) {
		if mac, err := net.ParseMAC(r.MAC); err == nil && r.Owner != self && r.Alive {
			members = append(members, netdriver.Member{ID: netdriver.EndpointID(r.ID), MAC: mac, Group: r.Stack})
		}
	}
	return members
}

// stackOf returns the stack of a local container, or "".
func (as *Attachments) stackOf(containerID string) string {
	if !as.containers.Exists(containerID) { // such as a step of a build
		return ""
	}
	c, err := as.containers.Find(containerID)
	if err != nil {
		return ""
	}
	return c.Spec().Config.Labels[api.LabelStack]
}
