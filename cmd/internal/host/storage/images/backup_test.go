package images

import (
	"log/slog"
	"testing"

	"github.com/containerd/platforms"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/runtime/image/bundle"
)

// A backup has only the architectures that the lost hosts ran. That part must not pass for the whole image on new hosts of another kind.
func TestRestoreOnAnotherArchitecture(t *testing.T) {
	own, other := platforms.DefaultSpec(), ocispec.Platform{OS: "linux", Architecture: "s390x"}
	for name, c := range map[string]struct {
		exists    []ocispec.Platform
		saved     ocispec.Platform
		member    string
		isSkipped bool
	}{
		"the same":             {exists: []ocispec.Platform{own, other}, saved: own},
		"only the registry":    {exists: []ocispec.Platform{own, other}, saved: other, isSkipped: true},
		"a member needs it":    {exists: []ocispec.Platform{own, other}, saved: other, member: "s390x"},
		"no other part exists": {exists: []ocispec.Platform{other}, saved: other},
	} {
		hosts := &members{list: []cluster.Member{{Node: cluster.Node{Arch: c.member}}}}
		i := New(Config{Log: slog.New(slog.DiscardHandler), Members: hosts})
		saved := bundle.Image{Platforms: c.exists, Manifests: []ocispec.Descriptor{{Platform: &c.saved}}}
		if got := i.needsOtherArchitecture(saved); got != c.isSkipped {
			t.Errorf("%s: skipped is %t", name, got)
		}
	}
}
