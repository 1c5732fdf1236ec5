package services_test

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// database is the simulation's service with data. The last host has that, and all others a volume of the same name.
const database = "db"

func (s *simulation) dataHost() *host { return s.hosts[len(s.hosts)-1] }

func (s *simulation) beginDatabase() {
	for _, h := range slices.Backward(s.hosts) {
		h.mu.Lock()
		h.volumes = []volume.Instance{{Name: "data", ID: h.cfg.Name}}
		h.mu.Unlock()
		if h != s.dataHost() {
			continue
		}

		sleep(s.t.Context(), patience/10) // for its report
		if err := s.deployDatabase(s.t.Context(), s.managerFor(h)); err != nil {
			s.t.Fatal(err)
		}
		if err := s.eventually(s.settled); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *simulation) deployDatabase(ctx context.Context, h *host) error {
	spec := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: database}, TaskTemplate: swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Image: "db:1", Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/d"}}},
		Networks:      []swarm.NetworkAttachmentConfig{{Target: shop}},
	}}
	_, err := h.control.ServiceCreate(ctx, spec, api.ServiceOptions{})
	return err
}

// changeDatabase updates or redeploys the database. Without a quorum that fails, which is as well.
func (s *simulation) changeDatabase(ctx context.Context, h *host, choice int) {
	now, err := h.control.ServiceInspect(ctx, database, false)
	if err != nil || choice < 3 {
		_ = h.control.ServiceRemove(ctx, database)
		_ = s.deployDatabase(ctx, h)
		return
	}

	now.Spec.TaskTemplate.ContainerSpec.Image = fmt.Sprint("db:", choice)
	_, _ = h.control.ServiceUpdate(ctx, database, now.Version.Index, now.Spec, api.ServiceOptions{})
}

// checkWriter wants a container of the database that has just started to be on its data, and alone.
func (s *simulation) checkWriter(h *host, ref string) {
	if !strings.HasPrefix(ref, database+".") {
		return
	}
	if h != s.dataHost() {
		s.t.Errorf("%s starts on %s, without its data", ref, h.cfg.Name)
	}
	for _, c := range h.running() {
		if c.ID != ref && strings.HasPrefix(c.ID, database+".") {
			s.t.Errorf("%s starts beside %s", ref, c.ID)
		}
	}
}

// runsItsImage wants all containers of a service to have its image, unless its update has failed.
func (s *simulation) runsItsImage(v *object.Service) error {
	if v.Update != nil && v.Update.State == swarm.UpdateStatePaused {
		return nil
	}
	for _, h := range s.hosts {
		for _, c := range h.running() {
			if want := v.Spec.TaskTemplate.ContainerSpec.Image; c.Config.Labels[object.LabelService] == v.ID && c.Config.Image != want {
				return fmt.Errorf("%s runs %s, not %s", c.ID, c.Config.Image, want)
			}
		}
	}
	return nil
}
