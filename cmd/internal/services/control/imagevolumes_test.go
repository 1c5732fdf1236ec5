package control

import (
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
