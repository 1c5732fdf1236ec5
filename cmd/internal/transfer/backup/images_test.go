package backup

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
	"github.com/minictl/minictl/runtime/image/bundle"
)

// addedImages records the images that a backup adds to its archive.
type addedImages struct {
	bundle.Builder
	refs []string
}

func (a *addedImages) Add(_ context.Context, ref string) error {
	a.refs = append(a.refs, ref)
	return nil
}

type bundlingImages struct {
	Images
	archive *addedImages
}

func (i bundlingImages) NewBundle() bundle.Builder { return i.archive }

func TestBackupHasTheUploadsThatNoReleaseLists(t *testing.T) {
	mounting := func(ref string) (spec swarm.ServiceSpec) {
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "nginx", Mounts: []mount.Mount{{Type: mount.TypeImage, Source: ref}}}
		return spec
	}
	release := &object.Release{Stack: "shop", Number: 1}
	release.Images = []api.ReleaseImage{{Ref: "www:upload@listed", Built: time.Unix(1, 0)}}
	for _, ref := range []string{"www:upload@listed", "www:upload@earlier", "alpine:3@pulled"} {
		release.Services = append(release.Services, api.ReleaseService{Spec: mounting(ref)})
	}
	op, err := object.Pack(object.ReleaseKey("shop", 1), release)
	if err != nil {
		t.Fatal(err)
	}

	added := &addedImages{}
	New(Config{Images: bundlingImages{archive: added}}).collectImages(t.Context(), &site.Manifest{
		Services: []*object.Service{{Spec: mounting("www:upload@running")}},
		Records:  []site.Record{{Key: op.Key, Value: op.Value}},
	})
	if got := fmt.Sprint(added.refs); got != "[nginx www:upload@running www:upload@listed www:upload@earlier]" {
		t.Errorf("the backup has %s", got)
	}
}
