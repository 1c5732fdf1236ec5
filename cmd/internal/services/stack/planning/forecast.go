package planning

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// ForecastServices returns the cluster's services as the plan would leave them, as far as their placement depends on that. It leaves out
// the plan's changes to jobs, which hold no room for long.
func (p Plan) ForecastServices(current []*object.Service, now time.Time) []*object.Service {
	services := slices.Clone(current)
	for order, st := range p {
		i := slices.IndexFunc(services, func(s *object.Service) bool { return s.Spec.Name == st.Spec.Name })
		isJob := st.Spec.Mode.ReplicatedJob != nil || st.Spec.Mode.GlobalJob != nil
		switch {
		case st.IsUnchanged() || isJob:
		case st.Action == remove && i >= 0:
			services = slices.Delete(services, i, i+1)
		case i >= 0:
			services[i] = st.appliedTo(*services[i])
		case st.Action != remove:
			created := ServiceFromSpec(st.Spec)
			created.Created = now.Add(time.Duration(order)) // the leader places the oldest service first
			for _, port := range PortsOf(st.Spec) {
				created.Endpoint.Ports = append(created.Endpoint.Ports, api.ServicePortOf(port))
			}
			services = append(services, created)
		}
	}
	return services
}

// appliedTo returns a service whose tasks are outdated exactly if the step replaces them.
func (st Step) appliedTo(service object.Service) *object.Service {
	spec := st.Spec
	if st.replacesReplicas() {
		spec.TaskTemplate.ForceUpdate = service.Spec.TaskTemplate.ForceUpdate + 1
	} else {
		// The step's spec lacks the daemon's defaults, which would count as changes.
		spec.TaskTemplate = service.Spec.TaskTemplate
		spec.TaskTemplate.Placement = st.Spec.TaskTemplate.Placement
	}

	service.SetSpec(spec)
	service.Version++
	service.Update, service.Stopped = nil, false
	return &service
}
