package imagestore_test

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/testing/images/bake"
	"github.com/minictl/minictl/testing/registry"
)

// asked is a source that writes down what it is asked for, and may break off.
type asked struct {
	from *fixture
	mu   sync.Mutex
	all  []digest.Digest
	cut  int64 // of the next blob longer than that only so much comes
}

func (a *asked) open(ctx context.Context, d digest.Digest, offset int64) (io.ReadCloser, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = append(a.all, d)
	rc, err := a.from.Blob(ctx, d, offset)
	if err != nil || a.cut == 0 {
		return rc, err
	}
	defer func() { a.cut = 0 }()
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(rc, a.cut), broken{}), rc}, nil
}

type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

// TestPullFrom transfers two images between hosts. The second transfer skips the shared layer.
func TestPullFrom(t *testing.T) {
	a, b := newHost(t).start(t), newHost(t).start(t)
	ctx := t.Context()
	one, two := tiny(t, runtime.GOARCH, []string{"shop:1"}, "base", "one"), tiny(t, runtime.GOARCH, []string{"shop:2"}, "base", "two")
	if _, err := a.Load(ctx, saved(t, one, two), "", new(lines)); err != nil {
		t.Fatal(err)
	}

	src := &asked{from: a}
	take := func(ref string) (lines, error) {
		t.Helper()
		src.all = nil
		var out lines
		offer, err := a.Offer(ctx, ref)
		if err != nil {
			return nil, err
		}
		return out, errors.Join(b.PullFrom(ctx, ref, image.Source{Name: "host1", Root: offer.Root, Open: src.open}, &out))
	}

	if _, err := take("shop:1"); err != nil || len(src.all) != 4 { // manifest, configuration, two layers
		t.Errorf("asked for %v, %v", src.all, err)
	}

	parts, err := a.Parts(ctx, "shop:1")
	if err != nil || !slices.Equal(slices.Sorted(slices.Values(parts)), slices.Sorted(slices.Values(src.all))) {
		t.Errorf("its parts are %v, %v; a pull needs %v", parts, err, src.all)
	}

	second, err := a.Offer(ctx, "shop:2")
	if err != nil {
		t.Fatal(err)
	}

	byDigest := "shop:2@" + second.Root.Digest.String()
	src.cut = 10
	if _, err := take(byDigest); err == nil {
		t.Error("half a manifest is one")
	}

	if _, err := take(byDigest); err != nil || len(src.all) != 3 {
		t.Errorf("a layer that was here came again: %v, %v", src.all, err)
	}
	if img, err := b.Image(ctx, byDigest); err != nil || img.ID != imageID(t, two) {
		t.Errorf("%s, %v", img.ID, err)
	}
	if _, err := take("shop:3"); !errdefs.IsNotFound(err) {
		t.Errorf("no such image: %v", err)
	}

	// A host whose blobs do not match its offer.
	offer, err := a.Offer(ctx, "shop:1")
	if err != nil {
		t.Fatal(err)
	}

	forged := func(ctx context.Context, _ digest.Digest, _ int64) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(strings.Repeat("x", int(offer.Root.Size)))), nil
	}

	if _, err := b.RemoveImage(ctx, "shop:1", true, noUsers); err != nil {
		t.Fatal(err)
	}

	for _, ref := range []string{byDigest, "shop:1"} {
		if err := b.PullFrom(ctx, ref, image.Source{Name: "host1", Root: offer.Root, Open: forged}, new(lines)); err == nil {
			t.Errorf("%s: something else was taken for it", ref)
		}
	}
}

// TestPullFromByIndex: what a registry gave by an index's digest goes on to other hosts by it, and is checked with it.
func TestPullFromByIndex(t *testing.T) {
	a, b := newHost(t).start(t), newHost(t).start(t)
	ctx := t.Context()
	reg := registry.Start(t, t.TempDir(), registry.Options{})
	img := tiny(t, runtime.GOARCH, nil, "x")
	idx, err := bake.Index(img)
	if err == nil {
		err = reg.Push(ctx, "team/app", "1", idx)
	}
	if err != nil {
		t.Fatal(err)
	}

	ref := reg.Addr + "/team/app@" + idx.Manifest.Digest.String()
	if err := a.Pull(ctx, reg.Addr+"/team/app:1", "", nil, new(lines)); err != nil {
		t.Fatal(err)
	}

	offer, err := a.Offer(ctx, ref)
	if err != nil || offer.Root.Digest != idx.Manifest.Digest {
		t.Fatalf("offered %+v, %v", offer, err)
	}

	var out lines
	if err := b.PullFrom(ctx, ref, image.Source{Name: "host1", Root: offer.Root, Open: a.Blob}, &out); err != nil {
		t.Fatal(err)
	}

	if got, err := b.Image(ctx, ref); err != nil || got.ID != imageID(t, img) || !slices.Contains(out, idx.Manifest.Digest.String()+": Pulling from host1") {
		t.Errorf("%s, %v, %q", got.ID, err, out)
	}
}

// A registry's digest stays with its image when the tag moves on, also in records that an earlier release wrote.
func TestDigestStaysWithItsImage(t *testing.T) {
	a, b, ctx := newHost(t).start(t), newHost(t).start(t), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	reg := registry.Start(t, t.TempDir(), registry.Options{})
	one := tiny(t, runtime.GOARCH, nil, "one")
	idx, err := bake.Index(one, tiny(t, "s390x", nil, "one"))
	must(err)
	must(reg.Push(ctx, "app", "1", idx))
	tag, pinned := reg.Addr+"/app:1", reg.Addr+"/app@"+idx.Manifest.Digest.String()

	must(a.Pull(ctx, tag, "", nil, image.Quiet{}))
	if o, err := a.Offer(ctx, tag); err != nil || o.Local || len(o.Platforms) != 2 || o.Stored.IsZero() {
		t.Errorf("pulled: %+v, %v", o, err)
	}
	_, err = a.Load(ctx, saved(t, tiny(t, runtime.GOARCH, []string{"build:2"}, "two")), "", image.Quiet{})
	must(err)
	must(a.Tag(ctx, "build:2", tag))

	records := a.Client().ImageService()
	rec, err := records.Get(a.WithNamespace(ctx), tag)
	if err != nil || len(rec.Labels) != 1 || rec.Labels["minictl/made"] == "" {
		t.Errorf("the moved tag has the labels %v, %v", rec.Labels, err)
	}
	rec.Labels = map[string]string{"minictl/repo-digest": pinned}
	_, err = records.Update(a.WithNamespace(ctx), rec, "labels")
	must(err)

	if got, err := a.Image(ctx, pinned); err != nil || got.ID != imageID(t, one) {
		t.Errorf("the digest names %s, %v", got.ID, err)
	}

	o, err := a.Offer(ctx, tag)
	must(err)
	must(b.PullFrom(ctx, tag, image.Source{Root: o.Root, Local: o.Local, Tagged: o.Tagged, Open: a.Blob}, image.Quiet{}))
	if o, err := b.Offer(ctx, tag); err != nil || !o.Local || o.Root.Digest != rec.Target.Digest {
		t.Errorf("the tag on another host: %+v, %v", o, err)
	}

	// Copying a tag does not make it newer. Setting it again does.
	if copied, err := b.Offer(ctx, tag); err != nil || !copied.Tagged.Equal(o.Tagged) {
		t.Errorf("tagged at %v, its copy at %v, %v", o.Tagged, copied.Tagged, err)
	}
	must(b.Tag(ctx, tag, tag))
	if again, err := b.Offer(ctx, tag); err != nil || again.Tagged.Equal(o.Tagged) {
		t.Errorf("tagged again at %v, %v", again.Tagged, err)
	}
}
