package control

import (
	"context"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestCheckDraft(t *testing.T) {
	newImage := func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "shop:2" }
	global := func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} }
	for name, tc := range map[string]struct {
		change    func(*swarm.ServiceSpec)
		maySwitch bool
		refusal   string
	}{
		"a moved VOLUME":  {change: newImage, refusal: "--switch-storage"},
		"with consent":    {change: newImage, maySwitch: true},
		"another mode":    {change: global, refusal: "mode change"},
		"an invalid name": {change: func(s *swarm.ServiceSpec) { s.Name = "a b" }, refusal: "DNS name"},
		"objects that the deploy creates": {change: func(s *swarm.ServiceSpec) {
			s.Name = "other"
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop_default"}}
			s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: "shop_key"}}
		}},
	} {
		c := newControl(t)
		c.DeclaredVolumes = func(_ context.Context, ref, _ string) []string {
			if strings.HasPrefix(ref, "shop:2") {
				return []string{"/new"}
			}
			return []string{"/old"}
		}
		spec := web()
		spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/old"}}
		if _, err := c.ServiceCreate(t.Context(), api.CloneSpec(spec), api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}

		tc.change(&spec)
		_, err := c.CheckDraft(t.Context(), spec, api.ServiceOptions{SwitchStorage: tc.maySwitch})
		if (err != nil) != (tc.refusal != "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
