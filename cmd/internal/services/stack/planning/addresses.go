package planning

import (
	"fmt"
	"maps"
	"math"
	"math/bits"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// On each of its overlays, a service takes one address for itself and one for each replica. A subnet cannot grow, so a deploy asks for
// one that is large enough, and does not begin what a network has no room for.

// addressNeed counts the addresses that services take on one network.
type addressNeed struct {
	lasting int // once the plan is done
	overlap int // more, while old and new replicas run side by side
	// ample would do if all replicas ran, and were replaced at the same time.
	ample int
	// grows is set if the plan takes any new address.
	grows bool
}

// PlanAddresses returns api.StackPlan.SubnetSizes, and a refusal for each overlay that is too small for the deployment.
func (d *Deployment) PlanAddresses() (subnetSizes map[string]int, refusals []string) {
	subnetSizes = map[string]int{}
	needs := d.addressNeeds()
	for _, name := range slices.Sorted(maps.Keys(needs)) {
		need := needs[name]
		subnets, isNew := d.Req.NewOverlays[name]
		if n := d.State.network(name); n != nil && n.Global && !n.Plugin && n.IPAMOptions != nil {
			subnets, isNew = n.IPAMOptions.Configs, false
		}

		room, hasSubnet := ipv4Addresses(subnets)
		size := subnetSizeFor(need.ample)
		switch {
		case !hasSubnet && isNew && size < ipam.DefaultOverlay()[0].Size:
			subnetSizes[name] = size
		case hasSubnet && need.grows && need.lasting+need.overlap > room && !IsRollbackRequest(d.Req):
			refusals = append(refusals, d.describeFullNetwork(name, need, room, isNew))
		}
	}
	return subnetSizes, refusals
}

// subnetSizeFor returns the prefix length of an IPv4 subnet in which a project can double.
func subnetSizeFor(addresses int) int { return 32 - bits.Len(uint(2*addresses)) }

func (d *Deployment) describeFullNetwork(name string, need addressNeed, room int, isNew bool) string {
	text := fmt.Sprintf("network %s has %d addresses, but its services and their replicas need %d", name, room, need.lasting+need.overlap)
	cure := fmt.Sprintf("give it a subnet of size /%d in its ipam, or none", subnetSizeFor(need.ample))
	switch {
	case isNew:
	case d.State.OwnerOf(ObjectRef{KindNetwork, name}) == d.State.Name:
		cure += ", and have it created anew by minictl compose down and another deploy"
	default:
		cure = "put some of the services on another network"
	}

	if need.lasting <= room {
		return text + " while old and new replicas run side by side: deploy some services at a time, as in minictl deploy SERVICE; or " + cure
	}
	return text + ": " + cure
}

// ipv4Addresses returns how many addresses some subnets assign. hasSubnet is false if none is of IPv4.
func ipv4Addresses(configs []swarm.IPAMConfig) (count int, hasSubnet bool) {
	var pool ipam.Pool
	for _, c := range configs {
		if !c.Subnet.Addr().Is4() {
			continue
		}
		subnet, err := ipam.Validate(netdriver.Subnet{Prefix: c.Subnet, Range: c.Range, Gateway: c.Gateway}) // it adds a gateway
		if err != nil {
			return math.MaxInt, true // the network's creation says what is wrong
		}
		pool = append(pool, subnet)
	}
	return pool.Total(), len(pool) > 0
}

// addressNeeds counts the addresses of all stacks' services, by network name. If in doubt it counts too few, because no deploy must be
// refused that would have worked.
func (d *Deployment) addressNeeds() map[string]addressNeed {
	needs := map[string]addressNeed{}
	add := func(spec swarm.ServiceSpec, running, overlap int, grows bool) {
		fixed := ServiceFromSpec(spec).Options.Addresses
		for _, attachment := range spec.TaskTemplate.Networks {
			need := needs[attachment.Target]
			if spec.EndpointSpec == nil || spec.EndpointSpec.Mode != swarm.ResolutionModeDNSRR {
				need.lasting++
			}
			if len(fixed[attachment.Target]) == 0 { // a fixed address may be outside of the range that is counted
				need.lasting += running
				need.overlap += overlap
			}
			need.ample += 1 + 2*d.mostReplicas(spec)
			need.grows = need.grows || grows
			needs[attachment.Target] = need
		}
	}

	isReplanned := map[string]bool{}
	for _, st := range d.Steps {
		if st.Action == keep || st.Action == remove && !st.RemoveFirst { // other removals come last
			continue
		}
		isReplanned[st.Spec.Name] = true
		if st.Action != remove {
			running, overlap, grows := d.replicasDuring(st)
			add(st.Spec, running, overlap, grows)
		}
	}
	for _, service := range d.State.Services {
		if !isReplanned[service.Spec.Name] {
			add(d.State.WithNetworkNames(service.Spec), d.State.ReplicaCounts[service.ID].Running, 0, false)
		}
	}
	return needs
}

func (d *Deployment) mostReplicas(spec swarm.ServiceSpec) int {
	if IsGlobal(spec) {
		return len(d.State.Nodes)
	}
	return ReplicasOf(spec)
}

// replicasDuring returns how many replicas a step leaves running, and how many more run in the rollout's first moments. grows is set if
// the step takes any new address.
func (d *Deployment) replicasDuring(st Step) (running, overlap int, grows bool) {
	var before api.ReplicaCount
	current := d.State.Service(st.Spec.Name)
	if current != nil {
		before = d.State.ReplicaCounts[current.ID]
	}

	switch {
	case api.IsJob(st.Spec) || st.Spec.Labels[api.LabelStopped] != "" || before.Completed > 0 || d.Steps.awaitsCompletion(st.Spec.Name):
	case IsGlobal(st.Spec):
		running = max(before.Running, 1)
	default:
		running = ReplicasOf(st.Spec)
	}

	// A step that waits for another may find the addresses of that one's old replicas free again.
	waits := slices.ContainsFunc(st.DependsOn, func(dependency api.Dependency) bool {
		other := d.Steps.Step(dependency.Service)
		return other != nil && !other.IsUnchanged()
	})
	config := st.Spec.UpdateConfig
	if st.replacesReplicas() && !waits && config != nil && orchestrate.ForecastOrder(ServiceFromSpec(st.Spec), before.Portless).StartsFirst() {
		overlap = min(running, before.Running)
		if config.Parallelism > 0 {
			overlap = min(overlap, int(config.Parallelism))
		}
	}

	joinsNetwork := current == nil || len(st.Spec.TaskTemplate.Networks) > len(current.Spec.TaskTemplate.Networks)
	return running, overlap, joinsNetwork || running+overlap > before.Running
}

// awaitsCompletion reports whether a step waits until the named service has run to its end.
func (p Plan) awaitsCompletion(service string) bool {
	return slices.ContainsFunc(p, func(st Step) bool {
		return slices.ContainsFunc(st.DependsOn, func(d api.Dependency) bool { return d.Service == service && d.Condition == api.ConditionCompleted })
	})
}
