package planning

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// A deploy can move a port, an address or data from one service to another, for example when a service is renamed. Two
// services cannot have such a resource at once, so this file plans for the old service to give it up first. Throughout,
// acquired has the resources that the deploy's services need and do not have yet.

// planFreedPorts records which of its current ports the step's service must close first, for another service to open.
func (st *Step) planFreedPorts(current swarm.ServiceSpec, acquired resourceSet) {
	kept := xslices.Set(PortsOf(st.Spec))
	for _, port := range PortsOf(current) {
		if !kept[port] && acquired.has(portName(port)) {
			st.FreedPorts = append(st.FreedPorts, port)
			st.Reasons = append(st.Reasons, portName(port)+" is closed before all else, until another service has it")
		}
	}
}

// FreesPort reports whether the step's service closes a port for another service to open.
func (st Step) FreesPort(port swarm.PortConfig) bool { return slices.Contains(st.FreedPorts, port) }

// warnOfPortDowntime adds a warning to the step for each container port that gets a different published port. Such a
// port is unreachable for a while, even if the update starts new replicas before it stops the old ones.
func (st *Step) warnOfPortDowntime(current swarm.ServiceSpec) {
	oldPorts := withoutNames(PortsOf(current))
	newPorts := withoutNames(PortsOf(st.Spec))
	isOld, isNew, isFreed := xslices.Set(oldPorts), xslices.Set(newPorts), xslices.Set(withoutNames(st.FreedPorts))

	hasSuccessor := map[uint32]bool{} // by the container's port
	for _, newPort := range newPorts {
		if !isOld[newPort] {
			hasSuccessor[newPort.TargetPort] = true
		}
	}

	for _, oldPort := range oldPorts {
		closes := oldPort.PublishedPort != 0 && !isNew[oldPort]
		// A freed port already has a warning from planFreedPorts.
		if closes && hasSuccessor[oldPort.TargetPort] && !isFreed[oldPort] {
			st.Reasons = append(st.Reasons,
				portName(oldPort)+" closes at once, and its successor opens only when a new replica has started")
		}
	}
}

// withoutNames returns a copy of ports without their names. A port stays open while its name or its addresses change.
func withoutNames(ports []swarm.PortConfig) []swarm.PortConfig {
	ports = slices.Clone(ports)
	for i := range ports {
		ports[i].Name = ""
	}
	return ports
}

// removalStep returns the step that removes a service. The removal comes last, unless another service needs one of the
// removed service's resources.
func removalStep(current swarm.ServiceSpec, acquired resourceSet) Step {
	st := Step{Action: remove, ReleaseService: api.ReleaseService{Spec: current}}
	if reason := takeoverReason(current, acquired); reason != "" {
		st.RemoveFirst = true
		st.Reasons = []string{"before all else, because " + reason}
	}
	return st
}

// takeoverReason says which resource of a service another service needs. It returns "" if there is none.
func takeoverReason(current swarm.ServiceSpec, acquired resourceSet) string {
	held := exclusiveResourcesOf(current)
	for _, resource := range held {
		if acquired.has(resource.name) {
			return "another service takes over " + resource.name
		}
	}

	// Mounts with different sources may still lead to the same files. Only the host can tell, and the host makes the new
	// replica wait for the old one only if the old one's service has been removed.
	if slices.ContainsFunc(held, exclusiveResource.isData) && acquired.hasData() {
		return "another service may take over its data"
	}
	return ""
}
