package control

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// tags holds what each tag resolves to.
type tags map[string]image.Resolution

func (all tags) Resolve(_ context.Context, ref, _, _ string) image.Resolution {
	if r, ok := all[image.TagOf(ref)]; ok && (image.DigestOf(ref) == "" || ref == r.Ref) {
		return r
	}
	return image.Resolution{Ref: ref}
}

// The tag moves before every step. The service follows only when it is asked to.
func TestWhenTheImageChanges(t *testing.T) {
	c, s := newControl(t), web()
	s.TaskTemplate.ContainerSpec.Image = "app"
	if _, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	v := func(n int) string { return "app:latest@" + digest.FromString(fmt.Sprint(n)).String() }
	force := func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }
	scale := func(s *swarm.ServiceSpec) { *s.Mode.Replicated.Replicas++ }
	deployed := func(s *swarm.ServiceSpec) {
		s.Labels[api.LabelStack] = "shop"
		site := api.StackSite{TagTimes: map[string]time.Time{s.TaskTemplate.ContainerSpec.Image: {}}}
		if err := store.PutJSON(t.Context(), c.Store, nil, map[string]any{object.KeyStack + "shop": api.Stack{StackSite: site}}); err != nil {
			t.Fatal(err)
		}
	}
	set := func(ref string) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = ref }
	}

	for n, step := range []struct {
		change                  func(*swarm.ServiceSpec)
		local                   bool
		rollback, want, warning string
	}{
		0:  {change: scale, want: "app", warning: "--force"},
		1:  {change: set("app:latest"), want: "app", warning: "--force"}, // clients add the tag to every update
		2:  {change: force, want: v(2)},
		3:  {change: scale, want: v(2)},
		4:  {change: func(s *swarm.ServiceSpec) { s.Labels = map[string]string{"a": "b"} }, want: v(2)},
		5:  {change: force, want: v(5)},
		6:  {change: set("app"), want: v(6)},
		7:  {change: set("app"), rollback: "previous", want: v(5)},
		8:  {change: force, want: v(5), warning: "--image app:latest web"},
		9:  {change: set(v(9)), want: v(9)},
		10: {change: force, want: v(9), warning: "--image app:latest web"},
		11: {change: set(v(11)), local: true, want: v(11)},
		12: {change: force, local: true, want: v(12)},
		13: {change: func(s *swarm.ServiceSpec) { deployed(s); force(s) }, local: true, want: v(12)},
	} {
		c.Images = tags{"app:latest": {Ref: v(n), Local: step.local}}
		now := inspect(t, c, "web")
		step.change(&now.Spec)
		r, err := c.ServiceUpdate(t.Context(), "web", now.Version.Index, now.Spec, api.ServiceOptions{Rollback: step.rollback})
		if err != nil {
			t.Fatal(err)
		}

		got, said := inspect(t, c, "web").Spec.TaskTemplate.ContainerSpec.Image, strings.Join(r.Warnings, "\n")
		if got != step.want || !strings.Contains(said, step.warning) || step.warning == "" && said != "" {
			t.Errorf("step %d: %s, %q; want %s, %q", n, got, said, step.want, step.warning)
		}
	}
}

func TestPlatformsFollowTheImage(t *testing.T) {
	c := newControl(t)
	if _, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct{ image, asked, want string }{
		{"amd64 arm64", "", "[{amd64 linux} {arm64 linux}]"},
		{"amd64 arm64", "", "[{amd64 linux} {arm64 linux}]"},
		{"amd64 s390x", "x86_64", "[{x86_64 linux}]"},
		{"arm64", "amd64", "[{arm64 linux}]"},
	} {
		r := image.Resolution{Ref: "app:1@" + digest.FromString(step.image).String()}
		for arch := range strings.FieldsSeq(step.image) {
			r.Platforms = append(r.Platforms, ocispec.Platform{OS: "linux", Architecture: arch})
		}
		c.Images = tags{"app:1": r}

		s := web()
		s.TaskTemplate.ContainerSpec.Image = "app:1"
		if step.asked != "" {
			s.TaskTemplate.Placement = &swarm.Placement{Platforms: []swarm.Platform{{OS: "linux", Architecture: step.asked}}}
		}
		if _, err := c.ServiceUpdate(t.Context(), "web", inspect(t, c, "web").Version.Index, s, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		if shown := inspect(t, c, "web").Spec.TaskTemplate.Placement.Platforms; (shown == nil) != (step.asked == "") {
			t.Errorf("%+v: the API shows %v", step, shown)
		}

		stored, err := serviceKind.one(t.Context(), c.records(), "web")
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(stored.Spec.TaskTemplate.Placement.Platforms); got != step.want {
			t.Errorf("%+v: %s", step, got)
		}
	}
}

// slowRegistry calls itself while it resolves.
type slowRegistry func()

func (meanwhile slowRegistry) Resolve(_ context.Context, ref, _, _ string) image.Resolution {
	meanwhile()
	return image.Resolution{Ref: ref}
}

func TestOnlyANewSpecConflictsWithResolving(t *testing.T) {
	for newSpecs := range uint64(2) {
		c, spec := newControl(t), web()
		if _, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		s, err := serviceKind.one(t.Context(), c.records(), "web")
		if err != nil {
			t.Fatal(err)
		}

		s.Version += newSpecs
		c.Images = slowRegistry(func() { put(t, c, object.KeyService+s.ID, s) })
		spec.TaskTemplate.ContainerSpec.Image = "shop:2"
		if _, err := c.ServiceUpdate(t.Context(), "web", uint64(s.Rev), spec, api.ServiceOptions{}); (err != nil) != (newSpecs > 0) {
			t.Errorf("after %d new specs: %v", newSpecs, err)
		}
	}
}

func TestUnknownPlaceholder(t *testing.T) {
	s := web()
	s.TaskTemplate.ContainerSpec.Hostname = "{{.Task.Number}}"
	_, err := newControl(t).ServiceCreate(t.Context(), s, api.ServiceOptions{})
	if err == nil || !strings.HasPrefix(err.Error(), "rpc error: code = InvalidArgument desc = expanding hostname failed: template: ") {
		t.Errorf("a template that nothing fills in: %v", err)
	}
}

func TestSilencedWarnings(t *testing.T) {
	for want, silence := range [][]api.Code{{api.CodeDowntime, api.CodeLocalImage}, {api.CodeLocalImage}, nil} {
		c, s := newControl(t), web()
		c.Images = tags{"app:latest": {Ref: "app:latest", Warning: "another was built", Shadows: true}}
		s.TaskTemplate.ContainerSpec.Image, s.Mode = "app:latest", swarm.ServiceMode{}
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}

		if r, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{Silence: silence}); err != nil || len(r.Warnings) != want {
			t.Errorf("without %v: %q, %v", silence, r.Warnings, err)
		}
	}
}

func TestRolloutsRestartKeepsTheImage(t *testing.T) {
	noConditions := func(context.Context, bool) (store.Txn, error) { return store.Txn{}, nil }
	v := func(n int) string { return "app:latest@" + digest.FromString(fmt.Sprint(n)).String() }

	c, s := newControl(t), web()
	s.TaskTemplate.ContainerSpec.Image = "app"
	c.Images = tags{"app:latest": {Ref: v(1)}}
	if _, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	c.Images = tags{"app:latest": {Ref: v(2)}}
	for i, writer := range []*Control{c.WithGuard(noConditions), c.WithUserGuard(noConditions)} {
		_, err := resend(t, writer, "web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
		now, _ := c.ServiceInspect(t.Context(), "web", false)
		if got := now.Spec.TaskTemplate.ContainerSpec.Image; err != nil || got != v(i+1) {
			t.Errorf("update %d has the image %s: %v", i, got, err)
		}
	}
}
