package admission

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// Each host publishes a record for each of its containers' endpoints, with the addresses, names and ports. A worker
// could lie in its records to attract other containers' traffic. So this file checks the records against the cluster's
// store, which has the tasks and the leases. A lease says which host an IP address is allocated to.

const noSuchTask = "it runs no such task of the service that it announces"

const (
	macLen          = 6
	macMulticastBit = 1 // in the first byte
	macIPv4Offset   = 2 // a MAC that is derived from an IPv4 address ends with that address
)

// violation identifies a record, and gives the reason why the record was trimmed or dropped.
type violation struct {
	owner        cluster.NodeID
	record, name string
	why          string // empty if the record is valid, but its task has been told to stop
}

// verdict is the result for a record that is not accepted unchanged.
type verdict struct {
	violation
	kept *cluster.Record // the trimmed record; nil if the record is dropped
}

// validation is one pass over a network's records. Managers and this host are trusted; other workers are not.
type validation struct {
	*facts                   // the networks, services, tasks and leases from the store
	key     string           // of the network in the records
	network *catalog.Network // nil: the store has none of that key

	trusted map[string]bool                // the IDs of trusted hosts' endpoints and containers
	macs    map[string][]*cluster.Owned    // the records that hold their addresses by right, by MAC
	taken   map[*object.Task]bool          // the tasks that have a record
	shown   map[netip.Addr]bool            // the addresses in trusted hosts' records
	ports   map[cluster.NodeID]portBudgets // the ports that each worker may still announce
}

// validate returns a network's accepted records, and a verdict for each record that it has trimmed or dropped.
func (f *facts) validate(key string, self cluster.NodeID, all []cluster.Owned) (accepted []cluster.Owned, verdicts []verdict) {
	v := &validation{
		facts: f, key: key, network: f.networks.get(key), trusted: map[string]bool{}, macs: map[string][]*cluster.Owned{},
		taken: map[*object.Task]bool{}, shown: map[netip.Addr]bool{}, ports: map[cluster.NodeID]portBudgets{},
	}
	isUntrusted := func(r cluster.Owned) bool { return r.Worker && r.Owner != self }

	for _, r := range all {
		// Alive && !Awaited means that the record's host answers. A silent host's records block nothing, because its
		// containers may already have been replaced on a worker.
		if !isUntrusted(r) && r.Alive && !r.Awaited {
			v.trusted[r.ID], v.trusted[r.Container], v.shown[r.Address], v.shown[r.Address6] = true, true, true, true
		}
	}

	refusals := make([]string, len(all))
	for i, r := range all {
		if isUntrusted(r) {
			refusals[i] = v.refuse(r)
		}
		if mac, err := net.ParseMAC(r.MAC); err == nil && refusals[i] == "" && r.Alive && !r.Awaited {
			v.macs[string(mac)] = append(v.macs[string(mac)], &all[i])
		}
	}

	accepted = make([]cluster.Owned, 0, len(all))
	for i, r := range all {
		if !isUntrusted(r) {
			accepted = append(accepted, r)
			continue
		}

		result := verdict{violation: violation{r.Owner, r.ID, r.Name, cmp.Or(refusals[i], v.refuseMAC(r))}}
		if result.why == "" {
			result.kept, result.why = v.trim(r)
		}

		if result.kept == nil || !reflect.DeepEqual(result.kept, &all[i].Record) {
			verdicts = append(verdicts, result)
		}
		if result.kept != nil {
			r.Record = *result.kept
			accepted = append(accepted, r)
		}
	}
	return accepted, verdicts
}

// refuse returns the reason to drop a worker's whole record, or "".
func (v *validation) refuse(r cluster.Owned) (why string) {
	switch {
	case v.trusted[r.ID] || v.trusted[r.Container]:
		return "its endpoint or container is another host's"
	// A key with slashes is not a network ID: each host has its own instance of the network, and there are no leases.
	case strings.Contains(v.key, "/"):
		return ""
	case v.network == nil:
		return "the cluster has no such network"
	case v.network.ClosedToWorkers() && !v.isOrdered(r, v.key):
		return "the network is closed to workers' own containers"
	// The edge network is only for the HTTP proxies, and the tasks that they route requests to.
	case v.network.Edge && !routed(v.taskOf(r), v.key) && !v.hasProxy(r.Owner):
		return "it has no proxy, and runs no such task with a route"
	case r.Address.Is6() || r.Address6.Is4() || r.Address6.Is4In6() || r.Address6.Zone() != "":
		return "an address is malformed"
	}
	return cmp.Or(v.refuseAddress(r, r.Address), v.refuseAddress(r, r.Address6))
}

func (v *validation) refuseAddress(r cluster.Owned, a netip.Addr) (why string) {
	if !a.IsValid() {
		return ""
	}

	if _, err := v.network.Pool(a); err != nil {
		return fmt.Sprintf("%s is not an address for the network's containers", a)
	}

	// An address may be reserved for a replica of a service, s. While the replica is down, any host can lease the
	// address, yet the names of s still resolve to it. So a lease is not enough: the record's task must belong to s
	// (t.Name is its service's name), or have the address among its own fixed addresses.
	s, t := v.keeper(v.network, a), v.taskOf(r)
	isEntitled := s == nil || t != nil && (t.Name == s.Spec.Name || slices.Contains(t.Options.Addresses[v.network.Name], a))
	if !isEntitled {
		return fmt.Sprintf("the address %s belongs to service %s", a, s.Spec.Name)
	}

	l := v.holder(v.key, a)
	isLeasedToOwner := l != nil && l.Node == r.Owner
	// After minictl cluster recover, a worker may have leases that the store has lost. It reclaims them when it is
	// back.
	leaseMayBeLost := l == nil && v.recovering && !v.shown[a]
	if isLeasedToOwner || leaseMayBeLost {
		return ""
	}
	return fmt.Sprintf("the address %s is not leased to it", a)
}

// refuseMAC returns the reason to drop a record if its MAC would attract other endpoints' frames, and otherwise "". An
// overlay has one forwarding entry for each MAC.
func (v *validation) refuseMAC(r cluster.Owned) (why string) {
	if v.network == nil || v.network.Driver != netdriver.TypeOverlay {
		return ""
	}

	mac, err := net.ParseMAC(r.MAC)
	switch {
	case err != nil || len(mac) != macLen || mac[0]&macMulticastBit != 0 || bytes.Equal(mac, make([]byte, macLen)):
		// The forwarding entry of the all-zero MAC is the overlay's default route.
		return "its MAC is not one of a single interface"
	case bytes.Equal(mac, ipam.MAC(r.Address)):
		return ""
	}

	a := netip.AddrFrom4([4]byte(mac[macIPv4Offset:]))
	inSubnet := slices.ContainsFunc(v.network.Subnets, func(s netdriver.Subnet) bool { return s.Prefix.Contains(a) })
	if l := v.holder(v.key, a); inSubnet && bytes.Equal(mac, ipam.MAC(a)) && (l == nil || l.Node != r.Owner) {
		return fmt.Sprintf("its MAC is that of the address %s, which is not leased to it", a)
	}

	// Several IPv6 addresses map to one MAC. Among workers the lowest address wins, because hosts assign low addresses
	// automatically.
	derived := func(o *cluster.Owned) bool { return bytes.Equal(mac, ipam.MAC(cmp.Or(o.Address, o.Address6))) }
	for _, o := range v.macs[string(mac)] {
		// r wins only against another worker, and only if r's MAC is derived from r's address.
		prevails := o.Worker && derived(&r) && (!derived(o) || r.Address6.Less(o.Address6))
		if o.Owner != r.Owner && !prevails {
			return fmt.Sprintf("an endpoint of another host has its MAC, %s", mac)
		}
	}
	return ""
}

// trim returns a record without the service, stack, names and ports that its owner's tasks do not account for. why is the
// first reason for a removal.
func (v *validation) trim(r cluster.Owned) (kept *cluster.Record, why string) {
	t := v.taskOf(r)
	if v.taken[t] { // more endpoints would get more of the service's connections
		t = nil
	} else if t != nil {
		v.taken[t] = true
	}

	var service, stack, names, ports string // the reason for each kind of removal
	r.Service, service = v.service(r.Service, t)
	if r.ReplicaOf != "" && (t == nil || t.Service != r.ReplicaOf) { // its connections would seem to come from that service
		r.ReplicaOf = ""
		service = noSuchTask
	}
	if v.network != nil && len(v.network.Hubs) > 0 && r.Stack != "" && !v.isOfStack(r, t) { // it could pose as a hub
		r.Stack = ""
		stack = "no manager has ordered it for the stack that it names"
	}
	r.Name, r.Names, names = v.names(r, t)
	r.Ports, ports = v.portsOf(r)
	if v.network != nil && v.network.Edge && len(r.Names) > 0 {
		r.Names, names = nil, "the edge network has no names"
	}
	return &r.Record, cmp.Or(service, stack, names, ports)
}

// isOfStack reports whether a record's container is a task or a one-off of the stack that the record names. t is its task, if known.
func (v *validation) isOfStack(r cluster.Owned, t *object.Task) bool {
	// A task with a custom name is known before its status, which may come after its first packets.
	for _, task := range append([]*object.Task{t}, v.named[r.Name]...) {
		if task == nil || task.Node != string(r.Owner) {
			continue
		}
		labels := task.Labels // the task of a removed service may still need its stack while it stops
		if s := v.services.get(task.Service); s != nil {
			labels = s.Spec.Labels
		}
		if labels[api.LabelStack] == r.Stack {
			return true
		}
	}
	for _, grant := range v.grants.all {
		if grant.Node == string(r.Owner) && grant.Container == r.Name && grant.Stack == r.Stack {
			return true
		}
	}
	return false
}

// service returns the service that an endpoint announces if it matches the endpoint's task t, and otherwise nil.
//
// A task leaves its service as soon as it is told to stop, without waiting for its host. That is no violation, so why
// is empty. A start-first update loses no connections by this, since it stops a task only once the next one serves.
func (v *validation) service(published *cluster.Service, t *object.Task) (_ *cluster.Service, why string) {
	names := attachment(t, v.key) // the service's name and aliases; nil unless t's spec lists this network
	switch {
	case published == nil:
		return nil, ""
	case names == nil && !routed(t, v.key) || v.network == nil || published.ID != t.Service:
		return nil, noSuchTask
	case !t.Wanted():
		return nil, ""
	}

	own := cluster.Service{ID: t.Service, Names: names}
	for _, vip := range t.Endpoint.VirtualIPs {
		switch a := vip.Addr.Addr(); {
		case vip.NetworkID != v.key || !a.IsValid() || t.Endpoint.Spec.Mode == swarm.ResolutionModeDNSRR:
		case a.Is4():
			own.VIP = a
		default:
			own.VIP6 = a
		}
	}

	if !reflect.DeepEqual(*published, own) {
		return nil, "the service's names or addresses are not those of its task"
	}
	return published, ""
}
