package control

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// mixed is a cluster of two processors, with a witness of a third.
type mixed struct{ Cluster }

func (mixed) NodeList(context.Context, api.Filters) (all []swarm.Node, _ error) {
	for name, arch := range map[string]string{"intel": "x86_64", "ampere": "aarch64", "witness": "riscv64"} {
		n := swarm.Node{ID: name, Description: swarm.NodeDescription{Hostname: name, Platform: swarm.Platform{OS: "linux", Architecture: arch}}}
		if name == "witness" {
			n.Spec.Availability = swarm.NodeAvailabilityDrain
		}
		all = append(all, n)
	}
	return all, nil
}

// newMixed returns a Control on which an image's tag lists its architectures, as in app:amd64-arm64.
func newMixed(t *testing.T) *Control {
	t.Helper()
	c := newControl(t)
	c.Cluster = mixed{c.Cluster}
	c.ImagePlatforms = func(_ context.Context, ref, _ string) (all []ocispec.Platform) {
		for arch := range strings.SplitSeq(strings.TrimPrefix(image.TagOf(ref), "app:"), "-") {
			all = append(all, ocispec.Platform{OS: "linux", Architecture: arch})
		}
		return all
	}
	return c
}

func webFor(archs string) swarm.ServiceSpec {
	s := web()
	s.TaskTemplate.ContainerSpec.Image = "app:" + archs + "@" + digest.FromString(archs).String()
	return s
}

func TestSaysWhereAServiceRuns(t *testing.T) {
	for _, c := range []struct{ image, platform, constraint, note, refusal string }{
		{image: "amd64-arm64"},
		{image: "386-arm"},
		{image: "amd64", constraint: "node.hostname==intel"},
		{image: "amd64", note: "service web runs only on intel: its image is for amd64"},
		{image: "amd64-386", note: "only on intel"},
		{image: "arm64-arm", note: "only on ampere"},
		{image: "amd64-arm64", platform: "linux/arm64/v8", note: "only on ampere: it asks for the platform linux/arm64/v8"},
		{image: "amd64", platform: "linux/arm64", refusal: "its image is for amd64: remove its platform"},
		{image: "amd64-arm64", platform: "linux/s390x"},
		{image: "amd64", platform: "linux/s390x", note: "only on intel: its image is for amd64"},
		{image: "amd64", platform: "linux/arm64", refusal: "DOCKER_DEFAULT_PLATFORM"},
		{image: "riscv64", note: "only drained hosts (witness)"},
		{image: "s390x", refusal: "an unsupported platform on ampere, intel (amd64, arm64)"},
		{image: "amd64", constraint: "node.hostname==ampere", refusal: "use an image for arm64, as a build on ampere makes one"},
	} {
		control, s := newMixed(t), webFor(c.image)
		s.Labels, s.TaskTemplate.Placement = map[string]string{api.LabelPlatform: c.platform}, &swarm.Placement{Constraints: strings.Fields(c.constraint)}

		// A deploy's plan and the write must agree.
		nodes, _ := control.Cluster.NodeList(t.Context(), nil)
		planned := control.Pinner().PredictPlatforms(t.Context(), new(api.CloneSpec(s)), nil, nodes)
		r, err := control.ServiceCreate(t.Context(), s, api.ServiceOptions{})

		got := Reach{Note: strings.Join(r.Warnings, "\n")}
		if err != nil {
			got.Refusal = err.Error()
		}
		says := func(text, want string) bool { return strings.Contains(text, want) && (want == "") == (text == "") }
		if got != planned || !says(got.Note, c.note) || !says(got.Refusal, c.refusal) {
			t.Errorf("%+v:\nthe write: %+v\n the plan: %+v", c, got, planned)
		}
	}
}

// What the daemon has taken from one image must not hold a later one back.
func TestPlatformsAfterARollback(t *testing.T) {
	c := newMixed(t)
	if _, err := c.ServiceCreate(t.Context(), webFor("amd64"), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct{ image, platform, rollback, want string }{
		{image: "arm64", want: "[{arm64 linux}]"},
		{image: "arm64", rollback: "previous", want: "[{amd64 linux}]"},
		{image: "amd64-arm64", want: "[{amd64 linux} {arm64 linux}]"},
		{image: "amd64-arm64", platform: "linux/arm64", want: "[{arm64 linux}]"},
		{image: "amd64-arm64", want: "[{amd64 linux} {arm64 linux}]"},
	} {
		now := inspect(t, c, "web")
		now.Spec.TaskTemplate.ContainerSpec.Image = webFor(step.image).TaskTemplate.ContainerSpec.Image
		now.Spec.Labels = map[string]string{api.LabelPlatform: step.platform}
		if _, err := c.ServiceUpdate(t.Context(), "web", now.Version.Index, now.Spec, api.ServiceOptions{Rollback: step.rollback}); err != nil {
			t.Fatal(err)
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

func TestOneOffGetsItsImagesPlatforms(t *testing.T) {
	s, err := newMixed(t).OneOffService(t.Context(), api.OneOff{Files: &api.OneOffFiles{Spec: webFor("arm64")}})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(placementOf(&s.Spec.TaskTemplate).Platforms); got != "[{arm64 linux}]" {
		t.Error(got)
	}
}

func webWith(archs string, sent ...string) swarm.ServiceSpec {
	s := webFor(archs)
	s.TaskTemplate.Placement = &swarm.Placement{}
	for _, arch := range sent {
		s.TaskTemplate.Placement.Platforms = append(s.TaskTemplate.Placement.Platforms, swarm.Platform{OS: "linux", Architecture: arch})
	}
	return s
}

// Docker's client sends the registry's platforms with each deploy, and arm as "".
func TestPlatformsThatAClientSendsTwice(t *testing.T) {
	for _, c := range []struct {
		image string
		sent  []string
		want  string
	}{
		{"amd64-arm-arm64-386", []string{"amd64", "", "arm64", "386"}, "[{amd64 linux} { linux} {arm64 linux} {386 linux}]"},
		{"amd64-386", []string{"amd64", "386"}, "[{amd64 linux} {386 linux}]"},
		{"amd64-arm64", []string{"arm64"}, "[{arm64 linux}]"},
		{"arm64-arm", []string{"arm64", ""}, "[{arm64 linux}]"},
		{"386", []string{"386"}, "[{amd64 linux}]"},
	} {
		control := newMixed(t)
		if _, err := control.ServiceCreate(t.Context(), webWith(c.image, c.sent...), api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		version := inspect(t, control, "web").Version.Index
		if _, err := control.ServiceUpdate(t.Context(), "web", version, webWith(c.image, c.sent...), api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}

		now := inspect(t, control, "web")
		if got := fmt.Sprint(now.Spec.TaskTemplate.Placement.Platforms); got != c.want || now.UpdateStatus != nil {
			t.Errorf("%s: %s, and the update is %+v", c.image, got, now.UpdateStatus)
		}
	}
}

func TestPlatformsOfAUserSurviveARollback(t *testing.T) {
	c := newMixed(t)
	if _, err := c.ServiceCreate(t.Context(), webWith("amd64-arm64", "arm64"), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, rollback := range []string{"", "previous"} {
		version := inspect(t, c, "web").Version.Index
		if _, err := c.ServiceUpdate(t.Context(), "web", version, webFor("amd64"), api.ServiceOptions{Rollback: rollback}); err != nil {
			t.Fatal(err)
		}
	}

	if got := fmt.Sprint(placementOf(new(inspect(t, c, "web").Spec.TaskTemplate)).Platforms); got != "[{arm64 linux}]" {
		t.Error(got)
	}
}

func TestPlatformsAreLeftToADeploysPlan(t *testing.T) {
	c := newMixed(t).WithGuard(func(context.Context, bool) (store.Txn, error) { return store.Txn{}, nil })
	if r, err := c.ServiceCreate(t.Context(), webFor("amd64"), api.ServiceOptions{}); err != nil || len(r.Warnings) > 0 {
		t.Error(r.Warnings, err)
	}
}
