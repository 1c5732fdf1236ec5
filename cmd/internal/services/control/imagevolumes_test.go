package control

import (
	"cmp"
	"context"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// updateWith creates a service with a mount, and returns the error of an update.
func updateWith(t *testing.T, c *Control, m mount.Mount, change func(*swarm.ServiceSpec), o api.ServiceOptions) error {
	t.Helper()
	spec := web()
	spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{m}
	if _, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}
	stored, err := serviceKind.one(t.Context(), c.records(), "web")
	if err != nil {
		t.Fatal(err)
	}

	spec = api.CloneSpec(spec)
	change(&spec)
	_, err = c.ServiceUpdate(t.Context(), "web", uint64(stored.Rev), spec, o)
	return err
}

func TestUpdateThatMovesAVolume(t *testing.T) {
	for name, tt := range map[string]struct {
		added     []mount.Mount
		options   api.ServiceOptions
		isRefused bool
	}{
		"unprepared":              {isRefused: true},
		"with consent":            {options: api.ServiceOptions{SwitchStorage: true}},
		"with a mount of its own": {added: []mount.Mount{{Type: mount.TypeVolume, Source: "other", Target: "/new"}}},
	} {
		c := newControl(t)
		c.DeclaredVolumes = func(_ context.Context, ref, _ string) []string {
			if strings.HasPrefix(ref, "shop:2") {
				return []string{"/new"}
			}
			return []string{"/old"}
		}
		err := updateWith(t, c, mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/old"}, func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Image = "shop:2"
			s.TaskTemplate.ContainerSpec.Mounts = append(s.TaskTemplate.ContainerSpec.Mounts, tt.added...)
		}, tt.options)
		if (err != nil) != tt.isRefused || err != nil && !strings.Contains(err.Error(), "--switch-storage") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyASwitchOfStorageLeavesADirectory(t *testing.T) {
	for _, maySwitch := range []bool{false, true} {
		c := newControl(t)
		bound := &object.Binding{Replica: object.Replica{Service: "web", Slot: 1}, Volume: "/srv/db", Node: "node1", Host: "host1", Used: true}
		put(t, c, bound.Key(), bound)
		err := updateWith(t, c, mount.Mount{Type: mount.TypeBind, Source: "/srv/db", Target: "/d"}, func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname!=host1"}}
		}, api.ServiceOptions{SwitchStorage: maySwitch})

		if left, _ := c.BindingList(t.Context(), nil); err != nil || (len(left) == 0) != maySwitch {
			t.Errorf("with consent %t: %v, %v", maySwitch, left, err)
		}
	}
}

// twoHosts adds host2 to a cluster.
type twoHosts struct{ Cluster }

func (h twoHosts) NodeList(ctx context.Context, filters api.Filters) ([]swarm.Node, error) {
	nodes, err := h.Cluster.NodeList(ctx, filters)
	return append(nodes, swarm.Node{ID: "node2", Description: swarm.NodeDescription{Hostname: "host2"}}), err
}

func TestRollbackOfAFailedUpdateReturnsToItsDirectory(t *testing.T) {
	byDeploy := api.ServiceOptions{SwitchStorage: true}
	for name, tt := range map[string]struct {
		state    swarm.UpdateState
		isLater  bool // another update comes between
		rollback api.ServiceOptions
		want     string
	}{
		"a deploy's rollback":       {rollback: api.ServiceOptions{SwitchStorage: true, UndoesRollout: true}, want: "host1"},
		"of a paused update":        {state: swarm.UpdateStatePaused, rollback: api.ServiceOptions{Rollback: "previous"}, want: "host1"},
		"of a completed update":     {state: swarm.UpdateStateCompleted, rollback: api.ServiceOptions{Rollback: "previous"}, want: "host2"},
		"a deploy of the old spec":  {rollback: byDeploy, want: "host2"},
		"a later deploy's rollback": {isLater: true, rollback: api.ServiceOptions{SwitchStorage: true, UndoesRollout: true}, want: "host2"},
	} {
		c := newControl(t)
		c.Cluster = twoHosts{c.Cluster}
		stored := func() *object.Service {
			s, err := serviceKind.one(t.Context(), c.records(), "web")
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		update := func(placement *swarm.Placement, o api.ServiceOptions) {
			s := stored()
			spec := api.CloneSpec(s.Spec)
			spec.TaskTemplate.Placement = placement
			if _, err := c.ServiceUpdate(t.Context(), "web", uint64(s.Rev), spec, o); err != nil {
				t.Fatal(err)
			}
		}

		bound := &object.Binding{Replica: object.Replica{Service: "web", Slot: 1}, Volume: "/srv/db", Node: "node1", Host: "host1", Used: true}
		put(t, c, bound.Key(), bound)
		err := updateWith(t, c, mount.Mount{Type: mount.TypeBind, Source: "/srv/db", Target: "/d"}, func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==host2"}}
		}, byDeploy)
		if err != nil {
			t.Fatal(err)
		}
		if tt.isLater {
			update(&swarm.Placement{Constraints: []string{"node.hostname!=host1"}}, byDeploy)
		}

		// The leader has started the replica on host2.
		s := stored()
		s.Update.State = cmp.Or(tt.state, s.Update.State)
		put(t, c, object.KeyService+s.ID, s)
		bound.Node, bound.Host = "node2", "host2"
		put(t, c, bound.Key(), bound)

		update(nil, tt.rollback)
		if got, _ := c.BindingList(t.Context(), nil); len(got) != 1 || got[0].Node != tt.want {
			t.Errorf("%s: the bindings are %v", name, got)
		}
	}
}
