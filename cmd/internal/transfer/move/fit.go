package move

import (
	"fmt"
	"math"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// accepts returns an error unless the leader would place the replicas of some volumes on a node, once those are there.
func (v *view) accepts(n swarm.Node, from string, names []string) error {
	if !ready(n) {
		return apierror.Unavailable("%s is down", hostname(n))
	}
	if n.Spec.Availability != swarm.NodeAvailabilityActive {
		return apierror.Conflict("its availability is %s: first run minictl node update --availability active %s",
			n.Spec.Availability, hostname(n))
	}

	state, target := v.afterMove(names, from, n)
	hosts, data := schedule.New(state.Nodes, v.tasks), volumebinding.New(state)

	placed := map[string]bool{}
	for _, r := range v.withLenders(v.replicas(from, names), n.ID) {
		s := v.services[r.Service]
		switch {
		case s == nil:
			continue
		case r.Global != "":
			return apierror.Conflict("service %s is global, and has a volume of its own on each host: "+
				"copy the data with minictl volume export and import", r.Service)
		case placed[r.Service] && !v.wanted(r): // scaled away
			continue
		}

		t := v.nextTask(s, r)
		if why := hosts.Fits(t, n.ID); why != "" {
			return apierror.Conflict("%s could not start there (%s): %s", r, why, remedy(s, target))
		}
		switch where := data.Where(s, t, math.MaxInt64); {
		case where.Wait != "":
			return apierror.Conflict("%s could not start there: %s", r, where.Wait)
		case where.Allow != nil && !where.Allow(target):
			return apierror.Conflict("%s could not start there, because its other volumes are elsewhere: see minictl service volumes", r)
		}

		if v.wanted(r) {
			t.Node, placed[r.Service] = n.ID, true
			hosts.Take(t)
		}
	}
	return nil
}

// afterMove returns the volumes and bindings as a move would leave them, and its target.
func (v *view) afterMove(names []string, from string, to swarm.Node) (s volumebinding.State, target object.Node) {
	moved := func(c volume.Instance) bool { return slices.Contains(names, c.Name) }

	target = object.Node{Node: to, Volumes: slices.DeleteFunc(slices.Clone(v.copies[to.ID]), moved), Identifies: true}
	for _, name := range names {
		target.Volumes = append(target.Volumes, volume.Instance{Name: name})
	}

	s.Nodes = []object.Node{target}
	for _, n := range v.nodes {
		if n.ID != to.ID {
			s.Nodes = append(s.Nodes, object.Node{Node: n, Volumes: v.copies[n.ID], Identifies: true})
		}
	}

	for _, b := range v.bindings {
		if b.Node == from && slices.Contains(names, b.Volume) {
			b = &object.Binding{Replica: b.Replica, Volume: b.Volume, Created: b.Created, Node: to.ID}
		}
		s.Bindings = append(s.Bindings, b)
	}
	for _, service := range v.services {
		s.Services = append(s.Services, service)
	}
	return s, target
}

// withLenders adds the replicas that would have to follow to a node, because the given ones join their containers.
func (v *view) withLenders(replicas []object.Replica, node string) []object.Replica {
	for i := 0; i < len(replicas); i++ {
		s := v.services[replicas[i].Service]
		if s == nil {
			continue
		}

		for _, j := range s.Options.Joins {
			there := slices.ContainsFunc(v.tasks, func(t *object.Task) bool { return t.Name == j.Service && t.Node == node && t.Wanted() })
			if !there && !slices.ContainsFunc(replicas, func(r object.Replica) bool { return r.Service == j.Service }) {
				replicas = append(replicas, object.Replica{Service: j.Service, Slot: 1})
			}
		}
	}
	return replicas
}

// wanted reports whether a replica is meant to run.
func (v *view) wanted(r object.Replica) bool {
	return slices.ContainsFunc(v.tasks, func(t *object.Task) bool { return isTaskOf(t, r) && t.Wanted() && !t.Ended() })
}

// nextTask returns the task that a replica would get.
func (v *view) nextTask(s *object.Service, r object.Replica) *object.Task {
	t := volumebinding.Example(s, r.Slot)
	t.ID, t.Endpoint, t.Desired = r.String(), s.Endpoint, swarm.TaskStateRunning
	for _, o := range v.tasks {
		if isTaskOf(o, r) && o.Wanted() {
			t.Remote = o.Remote
		}
	}
	return t
}

// remedy says what a user can do about a node that the scheduler has refused.
func remedy(s *object.Service, n object.Node) string {
	if schedule.Foreign(s.Spec.TaskTemplate.Placement, n) {
		return fmt.Sprintf("choose another host, or first give service %s an image that is also for the processor of %s", s.Spec.Name, n.Name())
	}

	var constraints []string
	if p := s.Spec.TaskTemplate.Placement; p != nil {
		constraints = p.Constraints
	}
	i := slices.IndexFunc(constraints, func(c string) bool { return !schedule.Meets([]string{c}, n) })
	if i < 0 {
		return fmt.Sprintf("choose another host, or compare minictl node ps %s with minictl service inspect --pretty %s", n.Name(), s.Spec.Name)
	}

	text := fmt.Sprintf("the volume keeps the replica in place without its constraint: minictl service update --constraint-rm '%s' %s",
		constraints[i], s.Spec.Name)
	if stack := s.Spec.Labels[api.LabelStack]; stack != "" {
		text += fmt.Sprintf("\nThe next deploy of %s brings it back. If the files have it, change it there; "+
			"otherwise it is the stack's home: after the move, run minictl deploy --home %s", stack, n.Name())
	}
	return text
}
