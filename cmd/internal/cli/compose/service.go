package compose

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s service) isGlobal() bool {
	return s.Service.Spec.Mode.Global != nil || s.Service.Spec.Mode.GlobalJob != nil
}

func (s service) isStopped() bool { return s.Service.Spec.Labels[api.LabelStopped] == "true" }

// isIdle reports whether the service runs nothing, and will not by itself.
func (s service) isIdle() bool {
	return s.isStopped() || s.Running == 0 && s.Awaited == "" && (s.Stopped || s.Completed > 0) && !api.Scheduled(&s.Service.Spec)
}

// hasEnded reports whether the cluster will start no further replica of the service, and none serves.
func (s service) hasEnded() bool {
	isFinished := s.Running == 0 && s.Awaited == "" && (s.Stopped || s.Completed >= s.Wanted)
	return s.isStopped() || isFinished && !api.Scheduled(&s.Service.Spec) && !api.Periodic(s.Service.Spec.TaskTemplate)
}

// index returns the number of a slot. Only a job's count from 0.
func (s service) index(slot int) int {
	if s.Service.Spec.Mode.ReplicatedJob != nil {
		return slot + 1
	}
	return slot
}

// place tells a replica from the service's others.
func (s service) place(slot int, host string) string {
	if s.isGlobal() {
		return host
	}
	return strconv.Itoa(s.index(slot))
}

// containerName returns container_name, if the service has one.
func (s service) containerName() string {
	o, _ := api.RunOptionsOf(s.Service.Spec.TaskTemplate) // the daemon has checked them
	return o.Name
}

// named returns the services with these names, or all. It leaves out those that are merely not deployed.
func (p *project) named(names []string) (out []service, err error) {
	if len(names) == 0 {
		return slices.Clone(p.services), nil
	}

	for _, name := range names {
		s, err := p.service(name)
		if err != nil && !p.mayLack(name) {
			return nil, err
		}
		if err == nil && !s.among(out) {
			out = append(out, s)
		}
	}
	return out, nil
}

// deployed is named for names that have been checked. It leaves out the services that have been removed since.
func (p *project) deployed(names []string) []service {
	return slices.DeleteFunc(slices.Clone(p.services), func(s service) bool {
		return len(names) > 0 && !slices.Contains(names, s.name) && !slices.Contains(names, s.Service.Spec.Name)
	})
}

// chosen is named for a verb that changes something. Without names it leaves out, as docker compose does, the services that the
// files lack or have under a profile that is off.
func (p *project) chosen(names []string) ([]service, error) {
	all, err := p.named(names)
	if len(names) > 0 || p.model == nil {
		return all, err
	}

	return slices.DeleteFunc(all, func(s service) bool {
		_, active := p.model.Model().Services[s.name]
		return !active
	}), err
}

func (s service) among(all []service) bool {
	return slices.ContainsFunc(all, func(o service) bool { return o.Service.ID == s.Service.ID })
}

// prefix returns a replica's name in the logs.
func (s service) prefix(slot int, host string) string {
	return cmp.Or(s.containerName(), s.name+"-"+s.place(slot, host))
}
