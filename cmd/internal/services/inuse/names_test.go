package inuse

import (
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

func TestEvaluate(t *testing.T) {
	pin := func(tag, id string) string { return tag + "@" + digest.FromString(id).String() }
	release := func(stack, ref string) *object.Release {
		return &object.Release{Stack: stack, ReleaseSpec: api.ReleaseSpec{Images: []api.ReleaseImage{{Ref: ref}}}}
	}
	pending := image.Pending("web", "token")

	s := &state{
		deploys:         map[string]api.DeployNeeds{"shop": {Images: []string{pending, image.Pending("other", "token"), pin("web:1", "current")}}},
		currentReleases: []*object.Release{release("shop", pin("web:1", "current")), release("private", pin("private:1", "private"))},
		tasks:           []*object.Task{{Spec: spec("web", pin("web:1", "ending")).TaskTemplate}},
	}
	s.releases = append(s.currentReleases, release("shop", pin("web:1", "kept")))

	var names []image.Name
	for _, id := range []string{"current", "kept", "ending", "old"} {
		names = append(names, image.Name{Ref: pin("web", id), ID: id, Digests: []digest.Digest{digest.FromString(id)}, Stack: "shop"})
	}
	v := s.evaluate(append(names, image.Name{Ref: pending, ID: "built"}))

	if got := fmt.Sprint(v.Images); got != "map[built:passing current:lasting ending:passing kept:lasting]" {
		t.Errorf("the needs are %s", got)
	}
	if len(v.Tags) != 1 || v.Tags[0].Ref != pin("web:1", "current") || fmt.Sprint(v.Claimed, v.Deployed) != "["+pending+"] [shop]" {
		t.Errorf("the answer is not about the caller's names alone: %+v", v)
	}
}

func TestImagesOfARemovedPreviewMayGo(t *testing.T) {
	preview := &object.Release{Stack: "pr-1", ReleaseSpec: api.ReleaseSpec{Services: []api.ReleaseService{{Spec: spec("web", "web")}}}}
	preview.Services[0].Spec.Labels = map[string]string{api.LabelTemporary: "true"}

	names := []image.Name{{Ref: "pr-1-web", ID: "a", Stack: ownerOf(preview)}, {Ref: "shop-web", ID: "b", Stack: "shop"}}
	if v := (&state{}).evaluate(names); len(v.Images) > 0 || len(v.Deployed) != 1 || v.Deployed[0] != names[0].Stack {
		t.Errorf("with both stacks removed, the answer is %+v", v)
	}
}

func TestPreviewMovesOnlyItsOwnTags(t *testing.T) {
	preview := &object.Release{Stack: "pr-1", ReleaseSpec: api.ReleaseSpec{Services: []api.ReleaseService{{Spec: spec("web", "web")}}}}
	preview.Services[0].Spec.Labels = map[string]string{api.LabelTemporary: "true"}
	built := time.Unix(1, 0)
	preview.Images = []api.ReleaseImage{{Ref: "pr-1-web:latest@sha256:0", Since: built}, {Ref: "shop:latest@sha256:1", Since: built}}

	if tags := releaseTags(preview); tags[0].Since.IsZero() || !tags[1].Since.IsZero() {
		t.Errorf("the tags are %+v", tags)
	}
}

// After "deploy web", the release's Images have only web's new upload, while worker still mounts the one before.
func TestReleaseNeedsTheUploadsThatItDoesNotList(t *testing.T) {
	sum := digest.FromString("before")
	ref := "public:upload@" + sum.String()
	worker := spec("worker", "app")
	worker.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeImage, Source: ref}}
	release := &object.Release{Stack: "shop", ReleaseSpec: api.ReleaseSpec{Services: []api.ReleaseService{{Spec: worker}}}}

	s := &state{releases: []*object.Release{release}}
	v := s.evaluate([]image.Name{{Ref: "public@" + sum.String(), ID: "before", Digests: []digest.Digest{sum}, Stack: "shop"}})
	if got := fmt.Sprint(v.Images); got != "map[before:lasting]" {
		t.Errorf("the needs are %s", got)
	}
	if tags := releaseTags(release); len(tags) != 1 || tags[0].Ref != ref {
		t.Errorf("the release has the tags %v", tags)
	}

	st := memstore.New()
	op, err := object.Pack(object.ReleaseKey("shop", 1), release)
	if err == nil {
		_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		t.Fatal(err)
	}
	if origin, err := loadOrigin(t.Context(), st, ref, false); err != nil || !origin.Built {
		t.Errorf("the upload's origin is %+v: %v", origin, err)
	}
}
