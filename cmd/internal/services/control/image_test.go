package control

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// TestTagIsResolvedOnce: a tag that means another image later changes nothing, until somebody asks for the tag again.
func TestTagIsResolvedOnce(t *testing.T) {
	c := newControl(t)
	s := web()
	s.TaskTemplate.ContainerSpec.Image = "built:1"
	if _, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct {
		what   string
		change func(*swarm.ServiceSpec)
		want   string
	}{
		{"as it was made", func(*swarm.ServiceSpec) {}, "built:1@sha256:" + strings.Repeat("0", 63) + "1"},
		{"more replicas", func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(uint64(3)) }, "built:1@sha256:" + strings.Repeat("0", 63) + "1"},
		{"the tag again", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "built:1" }, "built:1@sha256:" + strings.Repeat("0", 63) + "2"},
		{"a registry's", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "nginx:1" }, "nginx:1"},
	} {
		now := inspect(t, c, "web")
		step.change(&now.Spec)
		if _, err := c.ServiceUpdate(t.Context(), "web", now.Version.Index, now.Spec, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		if got := inspect(t, c, "web").Spec.TaskTemplate.ContainerSpec.Image; got != step.want {
			t.Errorf("%s: %s, want %s", step.what, got, step.want)
		}
	}

	s.Name, s.TaskTemplate.ContainerSpec.Hostname = "other", "{{.Task.Number}}"
	_, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{})
	if err == nil || !strings.HasPrefix(err.Error(), "rpc error: code = InvalidArgument desc = expanding hostname failed: template: ") {
		t.Errorf("a template that nothing fills in: %v", err)
	}
}
