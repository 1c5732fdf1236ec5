package imagestore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/testing/images/bake"
	"github.com/minictl/minictl/testing/registry"
)

// random is an image whose layers hold one file of so many bytes each, which no compression shortens.
func random(t testing.TB, sizes ...int) bake.Image {
	t.Helper()
	img := bake.Image{Arch: runtime.GOARCH, Config: ocispec.ImageConfig{Cmd: []string{"cmd"}}}
	for i, n := range sizes {
		body := make([]byte, n)
		_, _ = rand.NewChaCha8([32]byte{byte(i), byte(n)}).Read(body)
		l, err := bake.Layer([]bake.File{{Path: fmt.Sprintf("f%d", i), Mode: 0o644, Body: body}})
		if err != nil {
			t.Fatal(err)
		}
		img.Layers = append(img.Layers, l)
	}
	return img
}

// gated is a registry behind a gate that holds one image as app:latest, and the digests of its layers.
func gated(t *testing.T, img bake.Image) (g *registry.Gate, name string, layers []string) {
	t.Helper()
	reg := registry.Start(t, t.TempDir(), registry.Options{})
	err := reg.Push(t.Context(), "app", "latest", blobs(t, img))
	if err != nil {
		t.Fatal(err)
	}
	g = reg.Gate()
	srv := httptest.NewServer(g)
	t.Cleanup(srv.Close)
	if layers, err = blobs(t, img).Layers(); err != nil {
		t.Fatal(err)
	}
	return g, strings.TrimPrefix(srv.URL, "http://") + "/app", layers
}

// A pull that is cut, and after it the daemon, goes on where it was: nothing that came is fetched again.
func TestPullResumes(t *testing.T) {
	h := newHost(t)
	r := h.start(t)
	const size, passes = 1 << 20, 300 << 10
	g, name, layers := gated(t, random(t, 1000, size))
	g.Cut(layers[1], passes)

	// The client asks for the rest by itself as long as something comes.
	rest := 0
	for left := size; left > 0; left -= passes {
		rest++
	}

	var out lines
	if err := r.Pull(t.Context(), name, "", nil, &out); err != nil {
		t.Fatalf("cut, with the rest to be had: %v", err)
	}

	asked := g.Asked(layers[1])
	if len(asked) < rest || asked[0].Range != "" && asked[0].Range != "bytes=0-" {
		t.Errorf("asked %v, want the whole and then %d times the rest", asked, rest-1)
	}

	for i, a := range asked[1:] {
		if !strings.HasPrefix(a.Range, "bytes=") || strings.HasPrefix(a.Range, "bytes=0-") {
			t.Errorf("request %d asks for the range %q", i+1, a.Range)
		}
	}

	if _, err := r.RemoveImage(t.Context(), name, false, noUsers); err != nil {
		t.Fatal(err)
	}
	if b, l := stored(t, r); b != 0 || l != 0 {
		t.Errorf("%d blobs and %d layers stay", b, l)
	}
}

func TestPullResumesAfterRestart(t *testing.T) {
	h := newHost(t)
	r := h.start(t)
	g, name, layers := gated(t, random(t, 1000, 1<<20))
	ctx, cancel := context.WithCancel(t.Context())
	g.Cut(layers[1], 300<<10)

	stop := func(status string) {
		if strings.HasPrefix(status, "Retrying in 2") { // it is down for good: everything else is here
			cancel()
		}
	}

	go func() {
		if err := await(t, g, func() bool { return len(g.Asked(layers[1])) > 0 }); err != nil {
			t.Error(err)
		}
		g.Cut(layers[1], 0) // what is asked for from now on breaks at once
	}()

	var out lines
	if err := r.Pull(ctx, name, "", nil, &watch{&out, stop}); err == nil {
		t.Fatal("pulled through a cut line")
	}
	if !slices.ContainsFunc(out, func(s string) bool { return strings.HasSuffix(s, ": Retrying in 1 second") }) {
		t.Errorf("no second attempt: %q", out)
	}

	if err := r.runtime.Close(); err != nil {
		t.Fatal(err)
	}

	r = h.start(t)
	first, second := len(g.Asked(layers[0])), len(g.Asked(layers[1]))
	g.Cut(layers[1], -1)
	out = nil
	if err := r.Pull(t.Context(), name, "", nil, &out); err != nil {
		t.Fatal(err)
	}

	if n := len(g.Asked(layers[0])); n != first {
		t.Errorf("a finished layer was asked for again: %v", g.Asked(layers[0]))
	}
	if a := g.Asked(layers[1])[second:]; len(a) != 1 || !strings.HasPrefix(a[0].Range, "bytes=") || strings.HasPrefix(a[0].Range, "bytes=0-") {
		t.Errorf("the cut layer: asked %v, want its rest once", a)
	}
	if !slices.Contains(out, image.ShortID(layers[0])+": Already exists") {
		t.Errorf("%q", out)
	}

	if _, err := r.RemoveImage(t.Context(), name, false, noUsers); err != nil {
		t.Fatal(err)
	}
	if b, l := stored(t, r); b != 0 || l != 0 {
		t.Errorf("after the pull succeeded and its image went, %d blobs and %d layers stay", b, l)
	}
}

// What a failed pull left goes when the operator asks for disk space, but not from under a pull that runs.
func TestDropUnfinishedPulls(t *testing.T) {
	r := newHost(t).start(t)
	g, name, layers := gated(t, random(t, 1000, 1000))
	ctx, cancel := context.WithCancel(t.Context())
	g.Cut(layers[1], 0)

	stop := func(status string) {
		if strings.HasPrefix(status, "Retrying in 1") {
			// The first layer may still be on its way; here it need not be.
			if err := r.DropUnfinishedPulls(ctx); err != nil {
				t.Error(err)
			}
			cancel()
		}
	}
	if err := r.Pull(ctx, name, "", nil, &watch{new(lines), stop}); err == nil {
		t.Fatal("pulled through a cut line")
	}

	if b, _ := stored(t, r); b == 0 {
		t.Fatal("a failed pull left nothing to go on from")
	}
	if err := r.DropUnfinishedPulls(t.Context()); err != nil {
		t.Fatal(err)
	}
	if b, l := stored(t, r); b != 0 || l != 0 {
		t.Errorf("%d blobs and %d layers stay", b, l)
	}

	// A pull that brought nothing leaves no trace.
	if err := r.Pull(t.Context(), name+":none", "", nil, new(lines)); err == nil {
		t.Fatal("pulled what is not there")
	}
	awaitNoLeases(t, r)
}

// The leases of a killed daemon, except those of pulls, are deleted at the next start.
func TestLeftoversOfACrash(t *testing.T) {
	h := newHost(t)
	r := h.start(t)
	ctx, _, err := r.Client().WithLease(r.WithNamespace(t.Context()))
	if err != nil {
		t.Fatal(err)
	}

	if _, err := r.WriteJSON(ctx, ocispec.MediaTypeImageConfig, "half of an image"); err != nil {
		t.Fatal(err)
	}
	if err := r.runtime.Close(); err != nil {
		t.Fatal(err)
	}

	r = h.start(t)
	awaitNoLeases(t, r)

	if err := r.DropUnfinishedPulls(t.Context()); err != nil {
		t.Error(err)
	}
}

// Layers are downloaded three at a time.
func TestPullIsParallel(t *testing.T) {
	r := newHost(t).start(t)
	g, name, layers := gated(t, random(t, 1001, 1002, 1003, 1004, 1005))
	failed := make(chan error, 1)
	release := g.Hold(layers...)
	defer release()

	go func() { failed <- r.Pull(t.Context(), name, "", nil, new(lines)) }()
	if err := await(t, g, func() bool { now, _ := g.UnderWay(); return now == image.Downloads }); err != nil {
		t.Fatalf("%d layers at the same time: %v", image.Downloads, err)
	}

	release()
	if err := <-failed; err != nil {
		t.Fatal(err)
	}

	for _, l := range layers {
		if n := len(g.Asked(l)); n != 1 {
			t.Errorf("%s was asked for %d times", l, n)
		}
	}

	if _, most := g.UnderWay(); most != image.Downloads {
		t.Errorf("%d blobs at the same time, want %d", most, image.Downloads)
	}
}

// await bounds a wait for what a registry is asked.
func await(t *testing.T, g *registry.Gate, met func() bool) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return g.Await(ctx, met)
}

// Several clients pull the same image at the same time: each succeeds, and every layer comes once.
func TestPullTheSameAtOnce(t *testing.T) {
	r := newHost(t).start(t)
	img := random(t, 1000, 300<<10, 2000)
	g, name, layers := gated(t, img)
	pulls, ctx := errgroup.WithContext(t.Context())
	for range 6 {
		pulls.Go(func() error { return r.Pull(ctx, name, "", nil, new(lines)) })
	}

	if err := pulls.Wait(); err != nil {
		t.Fatal(err)
	}

	for _, l := range layers {
		if n := len(g.Asked(l)); n != 1 {
			t.Errorf("%s was fetched %d times", l, n)
		}
	}

	if _, err := r.RemoveImage(t.Context(), name, false, noUsers); err != nil {
		t.Fatal(err)
	}
	if b, l := stored(t, r); b != 0 || l != 0 {
		t.Errorf("%d blobs and %d layers stay", b, l)
	}
}

func TestPullAllTags(t *testing.T) {
	r := newHost(t).start(t)
	reg := registry.Start(t, t.TempDir(), registry.Options{TLS: true, User: "u", Password: "p"})
	a, b := tiny(t, runtime.GOARCH, nil, "one"), tiny(t, runtime.GOARCH, nil, "two")
	if err := errors.Join(reg.Push(t.Context(), "team/app", "1", blobs(t, a)), reg.Push(t.Context(), "team/app", "2", blobs(t, b))); err != nil {
		t.Fatal(err)
	}

	name, auth := reg.Addr+"/team/app", &image.Auth{Username: "u", Password: "p"}
	if err := r.PullAll(t.Context(), name, "", auth, new(lines)); err != nil {
		t.Fatal(err)
	}

	want := map[string]string{imageID(t, a): name + ":1", imageID(t, b): name + ":2"}
	if got := shown(t, r); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%v, want %v", got, want)
	}

	if err := r.PullAll(t.Context(), reg.Addr+"/team/none", "", auth, new(lines)); err == nil || !strings.Contains(err.Error(), "not found") {
		t.Errorf("no such repository: %v", err)
	}
	if err := r.PullAll(t.Context(), name, "", nil, new(lines)); err == nil || !strings.Contains(err.Error(), "denied") && !strings.Contains(err.Error(), "no basic auth") {
		t.Errorf("no credentials: %v", err)
	}
}

// watch sees each status as it comes.
type watch struct {
	*lines
	seen func(status string)
}

func (w *watch) Status(status, id string, current, total int64) {
	w.lines.Status(status, id, current, total)
	w.seen(status)
}

// awaitNoLeases allows for the lease that asks for a collection, which lasts a moment.
func awaitNoLeases(t *testing.T, r *fixture) {
	t.Helper()
	eventually(t, "no leases", func() bool {
		all, err := r.Client().LeasesService().List(r.WithNamespace(t.Context()))
		return err == nil && len(all) == 0
	})
}
