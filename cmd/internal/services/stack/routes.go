package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// diffRoutes says which routes a service loses, gets and changes.
func diffRoutes(was, now swarm.ServiceSpec) (out []string) {
	if was.Labels[api.LabelRoutes] == now.Labels[api.LabelRoutes] {
		return nil
	}

	had := map[string]api.Route{}
	for _, r := range routing.Of(was) {
		had[r.Name()] = r
	}

	for _, r := range routing.Of(now) {
		switch before, kept := had[r.Name()]; {
		case !kept:
			out = append(out, "+ route "+inWords(r))
		case before == r:
		case inWords(before) == inWords(r):
			out = append(out, "~ certificate of route "+r.URL())
		default:
			out = append(out, fmt.Sprintf("~ route %s (was %s)", inWords(r), inWords(before)))
		}
		delete(had, r.Name())
	}

	for _, r := range routing.Of(was) {
		if _, lost := had[r.Name()]; lost {
			out = append(out, "- route "+r.URL())
		}
	}
	return out
}

// maxNoted is how many routes a release's entry names.
const maxNoted = 3

// routeChanges sums up how a release's routes differ from those of an earlier one, which may be nil.
func routeChanges(was, now *api.ReleaseSpec) string {
	before, after := routesOf(was), routesOf(now)
	all := maps.Clone(before)
	maps.Copy(all, after)

	var changes []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch {
		case before[name] == "":
			changes = append(changes, "+"+name)
		case after[name] == "":
			changes = append(changes, "-"+name)
		case before[name] != after[name]:
			changes = append(changes, "~"+name)
		}
	}

	if more := len(changes) - maxNoted; more > 1 {
		changes = append(changes[:maxNoted], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(changes, " ")
}

// routesOf returns a release's routes and their services, by the routes' names.
func routesOf(r *api.ReleaseSpec) map[string]string {
	out := map[string]string{}
	for _, v := range cmp.Or(r, &api.ReleaseSpec{}).Services {
		for _, route := range routing.Of(v.Spec) {
			out[route.Name()] = v.Spec.Name + " " + route.String()
		}
	}
	return out
}

func inWords(r api.Route) string {
	switch {
	case r.Redirect != "":
		return r.URL() + ", redirected to " + r.Redirect
	case r.Strip:
		return fmt.Sprintf("%s to port %d, without %s", r.URL(), r.Port, r.Path)
	}
	return fmt.Sprintf("%s to port %d", r.URL(), r.Port)
}

// routeConflicts lists what would be wrong with the routes once a release is there. unwanted are the services that its plan removes.
func routeConflicts(s *clusterState, r *api.ReleaseSpec, unwanted []string) (out []string) {
	var beside []swarm.ServiceSpec
	for _, v := range s.services {
		if r.Service(v.Spec.Name) == nil && !slices.Contains(unwanted, v.Spec.Name) {
			beside = append(beside, v.Spec)
		}
	}

	for _, want := range r.Services {
		if err := routing.Check(want.Spec); err != nil {
			out = append(out, fmt.Sprintf("service %s: %v", want.Spec.Name, err))
		}

		for _, c := range routing.Conflicts(want.Spec, beside) {
			if r.Service(c.Other) != nil {
				c.Text = c.InOneFile(want.Spec.Name)
			} else if s.owns(s.service(c.Other).Spec.Labels) {
				c.Text += "; if " + c.Other + " is to go, add --prune instead"
			}
			out = append(out, c.Text)
		}
		beside = append(beside, want.Spec)
	}
	return out
}

// edgeGains returns the ports that routes need, if a release gives another service than the named one its first route.
func (s *clusterState) edgeGains(r *api.ReleaseSpec, name string) (out []exclusiveResource) {
	gains := func(want api.ReleaseService) bool {
		there := s.service(want.Spec.Name)
		return want.Spec.Name != name && want.Spec.Labels[api.LabelRoutes] != "" && (there == nil || there.Spec.Labels[api.LabelRoutes] == "")
	}
	if !slices.ContainsFunc(r.Services, gains) {
		return nil
	}

	for _, port := range routing.Ports {
		out = append(out, exclusiveResource{what: portName(swarm.PortConfig{PublishedPort: port, Protocol: network.TCP})})
	}
	return out
}

// cede plans that the other services of a release may take over the routes of a step's present spec.
func (st *step) cede(now swarm.ServiceSpec, r *api.ReleaseSpec) {
	if st.Action == keep || now.Labels[api.LabelRoutes] == "" {
		return
	}

	had := routing.Of(now)
	for _, want := range r.Services {
		if want.Spec.Name == now.Name || slices.Equal(routing.Yield(now, want.Spec), had) {
			continue
		}

		st.HandsOverRoutes = true
		for _, taken := range routing.Of(want.Spec) {
			if slices.ContainsFunc(had, func(o api.Route) bool { return o.Name() == taken.Name() }) {
				st.Reasons = append(st.Reasons, "route "+taken.URL()+" passes to "+want.Spec.Name)
			}
		}
	}
}

// awaitHeirs lets a service keep the routes that it cedes, and its replicas, until their next service is ready. It does not wait for
// one that cedes routes too, or needs it to go first.
func (p plan) awaitHeirs(s *clusterState) {
	for i := range p {
		st := &p[i]
		if !st.HandsOverRoutes || st.Action == remove {
			continue
		}

		now := s.withNetworkNames(s.service(st.Spec.Name).Spec)
		for _, heir := range p {
			if heir.Action == remove || heir.HandsOverRoutes || slices.Equal(routing.Yield(now, heir.Spec), routing.Of(now)) {
				continue
			}
			if !p.dependsOn(heir.Spec.Name, now.Name, map[string]bool{}) && !removal(now, s.gains(heir.Spec)).RemoveFirst {
				ready := api.Dependency{Service: heir.Spec.Name, Condition: api.ConditionHealthy, Required: true}
				st.DependsOn = append(slices.Clip(st.DependsOn), ready)
			}
		}
	}
}

// dependsOn reports whether a service is another, or waits for it, also through others.
func (p plan) dependsOn(name, on string, seen map[string]bool) bool {
	st := p.step(name)
	if name == on || st == nil || seen[name] {
		return name == on
	}

	seen[name] = true
	return slices.ContainsFunc(st.DependsOn, func(d api.Dependency) bool { return p.dependsOn(d.Service, on, seen) })
}

// routeHandoverSteps returns the step, if any, that takes from a service which is to be removed the routes that a ready one has too.
func (r *rollout) routeHandoverSteps(now swarm.ServiceSpec) []step {
	for _, heir := range r.services {
		if kept := routing.Yield(now, heir.Spec); heir.done && !slices.Equal(kept, routing.Of(now)) {
			return []step{{Action: update, ReleaseService: api.ReleaseService{Spec: routing.With(now, kept)}}}
		}
	}
	return nil
}

// routeDonors names the services whose routes others may take over.
func (p plan) routeDonors() (names []string) {
	for _, st := range p {
		if st.HandsOverRoutes {
			names = append(names, st.Spec.Name)
		}
	}
	return names
}
