package planning

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

const confVolume = "shop_conf-123abc"

func withFiles(config string) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) {
		container := s.Spec.TaskTemplate.ContainerSpec
		container.Labels = map[string]string{api.LabelStack: "shop"}
		container.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: confVolume, Target: "/conf"}}
		api.SetVolumeFiles(container, confVolume, api.VolumeFiles{Config: config})
	}
}

func TestOtherFilesReplaceTheContainers(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", withFiles("edited")))
	release := releaseOf(want("web", withFiles("")))
	p := NewPlan(state, release, nil)
	if !p[0].ReplacesContainers || !slices.Equal(p.EditedVolumes(state), []string{confVolume}) {
		t.Errorf("going back to the first files is planned as %+v", p.ToAPI())
	}
}

func TestOpenPortsBehindNAT(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", publishes(80)))
	state.Nodes[0].Status.Addr = "203.0.113.1"
	loopback := runOptions(`{"HostConfig":{"PortBindings":{"1/tcp":[{"HostIp":"127.0.0.1","HostPort":"1"}]}}}`)
	p := NewPlan(state, releaseOf(want("web", publishes(80)), want("db", publishes(5432), loopback)), nil)

	open := p.OpenPorts(state, func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("172.31.0.1")} })
	if len(open) != 2 || open[0].New || !open[1].New || open[1].Public.String() != "203.0.113.1" {
		t.Errorf("the open ports are %+v", open)
	}
}

func TestRollbackRestartsNothingForFilesThatStay(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", withFiles("second")))
	h := records.NewHistory("shop")
	h.Releases = []api.Release{{Number: 1, State: api.ReleaseDeployed}, {Number: 2, State: api.ReleaseDeployed}}
	h.Specs = map[int]*api.ReleaseSpec{1: releaseOf(want("web", withFiles("first"))), 2: releaseOf(want("web", withFiles("second")))}

	for _, kept := range []string{confVolume, "other"} {
		target, err := ResolveTarget(state, h, api.StackDeploy{To: 1, KeepFiles: []string{kept}})
		if err != nil {
			t.Fatal(err)
		}
		if p := NewPlan(state, target.ToApply, nil); p.HasChanges() != (kept == "other") {
			t.Errorf("with the files of %s kept, the plan is %+v", kept, p.ToAPI())
		}
	}
}

// Without its entry, no host would keep a spare copy of an upload, and no backup would have it.
func TestUploadsStayInTheImagesOfReleases(t *testing.T) {
	const ref = "shop-public:upload@sha256:1111111111111111111111111111111111111111111111111111111111111111"
	mounts := func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeImage, Source: ref, Target: "/w", ReadOnly: true}}
	}
	previous := releaseOf(want("web", mounts))
	previous.Images = []api.ReleaseImage{{Ref: ref, Built: time.Unix(1, 0)}}

	if next := WithImageTags(*releaseOf(want("web", mounts)), previous, time.Unix(2, 0)); next.Image(ref) == nil {
		t.Errorf("a deploy of other services leaves the images %v", next.Images)
	}
}
