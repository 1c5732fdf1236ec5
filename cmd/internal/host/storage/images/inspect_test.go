package images

import (
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

func TestHistory(t *testing.T) {
	at := time.Unix(1700000000, 0)
	img := image.Image{ID: "sha256:aa", RepoTags: []string{"a:1"}, Config: ocispec.Image{History: []ocispec.History{
		{CreatedBy: "ADD x", Created: &at}, {CreatedBy: "ENV y", EmptyLayer: true}, {CreatedBy: "RUN z", Comment: "c"},
	}}}
	got := history(img, []image.Layer{{Size: 10}, {Size: 20}, {Size: 5}})

	type row struct {
		id, by string
		size   int64
	}

	want := []row{{"sha256:aa", "", 5}, {"<missing>", "RUN z", 20}, {"<missing>", "ENV y", 0}, {"<missing>", "ADD x", 10}}
	for i, w := range want {
		if g := got[i]; g.ID != w.id || g.CreatedBy != w.by || g.Size != w.size {
			t.Errorf("row %d: %+v, want %+v", i, g, w)
		}
	}
	if len(got) != len(want) || got[0].Tags[0] != "a:1" || got[3].Created != at.Unix() {
		t.Errorf("got %+v", got)
	}

	if h := history(image.Image{}, nil); h == nil || len(h) != 0 {
		t.Errorf("no history: %v", h)
	}
}
