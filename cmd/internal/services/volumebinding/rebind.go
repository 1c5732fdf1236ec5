package volumebinding

import (
	"path"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/container"
)

// Rebind binds a replica to the volumes and directories of n, because a user says so. With empty, n may lack the volumes.
// slot may be 0 if the service has one replica, or one on each host. Single replicas that shared a volume stay together.
//
// It returns the new bindings. After an error the table must not be used.
func (tb *Table) Rebind(s *object.Service, slot int, n object.Node, empty bool) ([]*object.Binding, error) {
	t, err := tb.replica(s, slot, n)
	if err != nil {
		return nil, err
	}
	if err := tb.checkRebind(s, t, n, empty); err != nil {
		return nil, err
	}

	r, created, old := ReplicaOf(s, t), tb.latest(s), tb.of(s, t)
	for _, b := range old {
		tb.drop(b)
		if b.Created.Before(created) {
			created = b.Created
		}
	}

	var made []*object.Binding
	for _, name := range slices.Compact(slices.Sorted(slices.Values(bindable(t, n)))) {
		if r.Global != "" && path.IsAbs(name) {
			continue
		}
		c, _ := n.Volume(name)
		b := &object.Binding{Replica: r, Volume: name, Created: created, Node: n.ID, Host: n.Name(), ID: c.ID, Chosen: true}
		tb.add(b)
		made = append(made, b)
	}

	for _, b := range old {
		for _, o := range slices.Clone(tb.users[place{b.Node, b.Volume}]) {
			if Single(&s.Spec) && !tb.mounted(o) && o.Global == "" && b.Node != n.ID { // or it would come back to the abandoned copy
				tb.drop(o)
			}
		}

		for _, o := range tb.singlesOn(place{b.Node, b.Volume}) {
			theirs := tb.find(object.Replica{Service: o.Spec.Name, Slot: tb.onlySlot(o)}, b.Volume)
			if !Single(&s.Spec) || !meets(o.Spec.TaskTemplate, n) || theirs == nil || theirs.Node == n.ID && tb.Problem(theirs) == "" {
				continue
			}
			more, err := tb.Rebind(o, 0, n, empty)
			if err != nil {
				return nil, err
			}
			made = append(made, more...)
		}
	}
	return made, nil
}

// replica returns a task that stands for the replica that a user means.
func (tb *Table) replica(s *object.Service, slot int, n object.Node) (*object.Task, error) {
	name, mode := s.Spec.Name, s.Spec.Mode
	switch {
	case mode.Global != nil || mode.GlobalJob != nil:
		if slot != 0 {
			return nil, apierror.Invalid("service %s is global and has no slots: leave out .%d", name, slot)
		}
		t := Example(s, 0)
		t.For = n.ID
		return t, nil
	case slot == 0 && !Single(&s.Spec):
		return nil, apierror.Invalid("service %s has several replicas: name one, such as %[1]s.1", name)
	case slot == 0:
		slot = tb.onlySlot(s)
	}
	return Example(s, slot), nil
}

func (tb *Table) checkRebind(s *object.Service, t *object.Task, n object.Node, empty bool) error {
	name, volumes := s.Spec.Name, Local(t, n)
	switch {
	case len(volumes) == 0 && (t.For != "" || len(Directories(t, n)) == 0):
		return apierror.Invalid("service %s has no local volume, and no directory that binds it; a --constraint keeps it on a host", name)
	case HasDisposableData(&s.Spec):
		return apierror.Conflict("service %s has the label %s: remove it with `minictl service update --label-rm %s %[1]s`",
			name, AnywhereLabel, anywhereKey)
	case !meets(t.Spec, n):
		return apierror.Conflict("the constraints of service %s exclude %s: change them first, with `minictl service update`", name, n.Name())
	case !n.HasDevices(t.Options.Devices):
		return apierror.Conflict("service %s needs %s, which %s lacks: choose another host",
			name, container.DescribeDevices(t.Options.Devices), n.Name())
	case schedule.Foreign(t.Spec.Placement, n):
		return apierror.Conflict("the image of service %s is not for the architecture of %s: change it first, with `minictl service update --image`",
			name, n.Name())
	}

	if why := tb.barred(t, n); why != "" {
		return apierror.Conflict("bind %s: %s", name, why)
	}
	for _, b := range tb.of(s, t) {
		if why := tb.held(t, tb.node(b)); why != "" {
			return apierror.Conflict("bind %s: %s: wait until that has ended", name, why)
		}
	}

	for _, volume := range volumes {
		if _, exists := n.Volume(volume); !exists && !empty {
			return apierror.Conflict("%s has no volume %s for service %s: `minictl volume move %[2]s %[1]s` takes the data there, "+
				"and --empty starts without it", n.Name(), volume, name)
		}
	}
	return nil
}
