package outdated

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// world names each image by a text. That of an index lists its images for amd64 and arm64, as in "a1+b1".
type world struct {
	tags      map[string]string
	passwords map[string]string // by tag
	made      map[string]string

	mu    sync.Mutex
	asked []string
}

func pinned(tag, text string) string { return tag + "@" + digest.FromString(text).String() }

func entriesOf(text string) []ocispec.Descriptor {
	amd64, arm64, isIndex := strings.Cut(text, "+")
	if !isIndex {
		return nil
	}
	return []ocispec.Descriptor{
		{Digest: digest.FromString(amd64), Platform: &ocispec.Platform{OS: "linux", Architecture: "amd64"}},
		{Digest: digest.FromString(arm64), Platform: &ocispec.Platform{OS: "linux", Architecture: "arm64"}},
	}
}

func (w *world) RegistryManifests(_ context.Context, ref, auth string) (digest.Digest, []ocispec.Descriptor, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = append(w.asked, strings.TrimSpace(ref+" "+auth))

	switch text := w.tags[ref]; {
	case auth != w.passwords[ref]:
		return "", nil, errdefs.ErrUnauthenticated.WithMessage("denied")
	case text == "down":
		return "", nil, errdefs.ErrUnavailable.WithMessage("no answer")
	case text == "":
		return "", nil, errdefs.ErrNotFound
	default:
		return digest.FromString(text), entriesOf(text), nil
	}
}

func (w *world) HeldManifests(_ context.Context, ref string) ([]ocispec.Descriptor, bool) {
	if image.DigestOf(ref) == digest.FromString("a1+b1") {
		return entriesOf("a1+b1"), true
	}
	return nil, true
}

func (w *world) MadeInCluster(_ context.Context, tag string) []digest.Digest {
	if w.made[tag] == "" {
		return nil
	}
	return []digest.Digest{digest.FromString(w.made[tag])}
}

// service returns a service whose name begins with its stack's. labels are keys and values.
func service(name, ref string, labels ...string) Service {
	var s Service
	s.Spec.Name = name
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: ref}
	s.Spec.Labels = map[string]string{api.LabelStack: strings.Split(name, "_")[0]}
	for pair := range slices.Chunk(labels, 2) {
		s.Spec.Labels[pair[0]] = pair[1]
	}
	return s
}

func wantRows(t *testing.T, w *world, state State, want ...string) {
	t.Helper()
	state.Hosts = []ocispec.Platform{{OS: "linux", Architecture: "amd64"}}
	var got []string
	for _, img := range Find(t.Context(), w, state) {
		got = append(got, fmt.Sprint(img.Service, " ", img.Tag, " ", img.Available != "" && img.Error == ""))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the rows are %q, want %q", got, want)
	}
}

func TestImages(t *testing.T) {
	w := &world{
		tags: map[string]string{
			"db:1": "new", "multi:1": "a1+b2", "multi:2": "a2+b1", "loaded:1": "new", "far:1": "down", "offline:1": "down",
		},
		passwords: map[string]string{"own:1": "none exists", "private:1": "unknown"},
		made:      map[string]string{"loaded:1": "old", "own:1": "rebuilt", "r.test/own:1": "rebuilt", "offline:1": "old"},
	}
	wantRows(t, w, State{Services: []Service{
		service("shop_db", pinned("db:1", "old")),
		service("acme_db", pinned("db:1", "new")),
		service("shop_fixed", pinned("db:1", "old"), api.LabelStackImage, pinned("db:1", "old")),
		service("shop_unpinned", "db:1"),
		service("shop_amd", pinned("multi:1", "a1+b1")),
		service("shop_arm", pinned("multi:1", "a1+b1"), api.LabelPlatform, "linux/arm64"),
		service("shop_part", pinned("multi:1", "a1")),
		service("shop_multi", pinned("multi:2", "a1+b1")),
		service("shop_loaded", pinned("loaded:1", "old")),
		service("shop_own", pinned("own:1", "old")),
		service("shop_unpushed", pinned("r.test/own:1", "old")),
		service("shop_offline", pinned("offline:1", "old")),
		service("shop_gone", pinned("gone:1", "old")),
		service("shop_far", pinned("far:1", "old")),
		service("shop_private", pinned("private:1", "old")),
	}},
		"shop_arm multi:1 true", "shop_db db:1 true", "shop_far far:1 false", "shop_gone gone:1 false", "shop_loaded loaded:1 true",
		"shop_multi multi:2 true", "shop_private private:1 false", "shop_unpinned db:1 false")

	slices.Sort(w.asked)
	want := []string{"db:1", "far:1", "gone:1", "loaded:1", "multi:1", "multi:2", "offline:1", "own:1", "private:1", "r.test/own:1"}
	if !slices.Equal(w.asked, want) {
		t.Errorf("the registries were asked for %q", w.asked)
	}
}

func TestBases(t *testing.T) {
	base := pinned("base:1", "old")
	release := &object.Release{Stack: "shop"}
	var services []Service
	for name, build := range map[string]api.ReleaseImage{
		"web":        {Bases: []string{"id"}, BaseRefs: []string{base}},
		"tool":       {Bases: []string{"id"}, BaseRefs: []string{pinned("web:1", "web")}},
		"current":    {Bases: []string{"id"}, BaseRefs: []string{pinned("base:1", "new")}},
		"fixed":      {Bases: []string{"id"}, BaseRefs: []string{base}, PinnedBases: []string{base}},
		"foreign":    {RemoteBases: []string{base}},
		"scratch":    {Inputs: "known"},
		"remote":     {},
		"unrecorded": {Inputs: "known", Bases: []string{"id"}},
	} {
		build.Ref, build.Built = pinned(name+":1", name), time.Unix(1, 0)
		release.Images = append(release.Images, build)
		services = append(services, service("shop_"+name, build.Ref))
	}

	wantRows(t, &world{tags: map[string]string{"base:1": "new"}}, State{Services: services, Releases: []*object.Release{release}},
		"shop_foreign base:1 true", "shop_remote remote:1 false", "shop_tool base:1 true", "shop_unrecorded unrecorded:1 false",
		"shop_web base:1 true")
}

func TestCredentialsStayWithTheirRegistry(t *testing.T) {
	stored, expired := service("shop_a", pinned("a.test/a:1", "old")), service("shop_b", pinned("b.test/b:1", "old"))
	stored.Auth, expired.Auth = "stored", "expired"
	w := &world{
		tags:      map[string]string{"a.test/a:1": "new", "b.test/b:1": "new"},
		passwords: map[string]string{"a.test/a:1": "stored", "b.test/b:1": "login"},
	}
	wantRows(t, w, State{Services: []Service{stored, expired}, Logins: map[string]string{"b.test": "login"}},
		"shop_a a.test/a:1 true", "shop_b b.test/b:1 true")

	slices.Sort(w.asked)
	if want := []string{"a.test/a:1 stored", "b.test/b:1 expired", "b.test/b:1 login"}; !slices.Equal(w.asked, want) {
		t.Errorf("the registries were asked for %q", w.asked)
	}
}
