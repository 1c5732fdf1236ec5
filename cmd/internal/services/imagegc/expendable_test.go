package imagegc

import (
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/runtime/image"
)

func TestFindExpendable(t *testing.T) {
	now := time.Now()
	managed := func(id string, hours time.Duration) image.Name {
		return image.Name{Ref: id, ID: id, Managed: true, Tagged: now.Add(-hours * time.Hour)}
	}
	prepared := func(id string, hours time.Duration) image.Name {
		name := managed(id, hours)
		name.Prepared = true
		return name
	}

	names := []image.Name{
		managed("release 2", 8), managed("release 1", 9), managed("current", 10), managed("of a deploy", 10),
		{Ref: "loaded", ID: "loaded"},
		managed("also a user's", 5), {Ref: "mine", ID: "also a user's"},
		prepared("just built", 0), prepared("never deployed", 2),
		managed("of an ended replica", 3), managed("of a running replica", 3), managed("of a user's container", 3),
	}
	usage := inuse.Usage{
		Images: map[string]inuse.Need{"release 1": inuse.Lasting, "release 2": inuse.Lasting, "current": inuse.Lasting, "of a deploy": inuse.Temporary},
		Old:    map[string]inuse.OldRelease{"release 1": {Stack: "shop", Number: 1}, "release 2": {Stack: "shop", Number: 2}},
	}
	users := map[string][]image.User{
		"of an ended replica":   {{Replica: true}},
		"of a running replica":  {{Replica: true, Running: true}},
		"of a user's container": {{}},
	}

	var got []string
	for _, img := range findExpendable(names, usage, func(id string) []image.User { return users[id] }, now) {
		got = append(got, img.id)
	}
	if want := []string{"of an ended replica", "never deployed", "release 1", "release 2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPreparedNameWaitsForItsDeploy(t *testing.T) {
	name := image.Name{Ref: "app:1", ID: "a", Managed: true, Prepared: true}
	planFor := func(need inuse.Need) plan {
		return newPlan([]image.Name{name}, inuse.Usage{Images: map[string]inuse.Need{"a": need}}, func(string) bool { return false })
	}

	for _, need := range []inuse.Need{inuse.NotNeeded, inuse.Temporary} {
		if p := planFor(need); len(p.drop)+len(p.setStack) > 0 {
			t.Errorf("before a release has it: %+v", p)
		}
	}
	if p := planFor(inuse.Lasting); len(p.setStack) != 1 {
		t.Errorf("it stays prepared in a release: %+v", p)
	}
}
