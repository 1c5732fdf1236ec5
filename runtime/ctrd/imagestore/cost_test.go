package imagestore_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/testing/images/bake"
)

// countedRecords counts the records that are read.
type countedRecords struct {
	images.Store
	read *atomic.Int64
}

func (c countedRecords) Get(ctx context.Context, name string) (images.Image, error) {
	c.read.Add(1)
	return c.Store.Get(ctx, name)
}

func (c countedRecords) List(ctx context.Context, filters ...string) ([]images.Image, error) {
	all, err := c.Store.List(ctx, filters...)
	c.read.Add(int64(len(all)))
	return all, err
}

// countedLayers counts the layers that are measured or unpacked.
type countedLayers struct {
	snapshots.Snapshotter
	measured, prepared atomic.Int64
}

func (c *countedLayers) Prepare(ctx context.Context, key, parent string, opts ...snapshots.Opt) ([]mount.Mount, error) {
	c.prepared.Add(1)
	return c.Snapshotter.Prepare(ctx, key, parent, opts...)
}

func (c *countedLayers) Usage(ctx context.Context, key string) (snapshots.Usage, error) {
	c.measured.Add(1)
	return c.Snapshotter.Usage(ctx, key)
}

func (r *fixture) countReads(t *testing.T) (records *atomic.Int64, layers *countedLayers) {
	t.Helper()
	plain, snapshotter := r.Client(), r.runtime.Snapshotter()
	records, layers = new(atomic.Int64), &countedLayers{Snapshotter: plain.SnapshotService(snapshotter)}
	counted, err := containerd.New("", containerd.WithServices(
		containerd.WithLeasesService(plain.LeasesService()),
		containerd.WithContentStore(plain.ContentStore()),
		containerd.WithDiffService(plain.DiffService()),
		containerd.WithImageStore(countedRecords{plain.ImageService(), records}),
		containerd.WithSnapshotters(map[string]snapshots.Snapshotter{snapshotter: layers}),
	))
	if err != nil {
		t.Fatal(err)
	}
	r.SetClient(counted)
	return records, layers
}

// loadMany loads the images app:0 to app:n-1, which have no layer of their own.
func (r *fixture) loadMany(t *testing.T, n int) (all []bake.Image) {
	t.Helper()
	for i := range n {
		img := tiny(t, runtime.GOARCH, []string{fmt.Sprint("app:", i)}, "base")
		img.Config.Env = []string{fmt.Sprint("N=", i)}
		all = append(all, img)
	}
	if _, err := r.Load(t.Context(), saved(t, all...), "", image.Quiet{}); err != nil {
		t.Fatal(err)
	}
	return all
}

// large is an image with one file of this size.
func large(t *testing.T, name string, size int) bake.Image {
	t.Helper()
	layer, err := bake.Layer([]bake.File{{Path: "large", Mode: 0o644, Body: make([]byte, size)}})
	if err != nil {
		t.Fatal(err)
	}
	return bake.Image{Names: []string{name}, Arch: runtime.GOARCH, Layers: [][]byte{layer}}
}

// Images are unpacked side by side, but named in order, up to the first that fails. Their base is unpacked once.
func TestLoadOfManyImages(t *testing.T) {
	r := newHost(t).start(t)
	_, layers := r.countReads(t)
	var all []bake.Image
	var names []string
	for i := range 8 {
		names = append(names, fmt.Sprint("app:", i))
		all = append(all, tiny(t, runtime.GOARCH, names[i:i+1], "base", fmt.Sprint(i)))
	}
	all[6].Layers[1] = []byte(strings.Repeat("no tar", 100))

	loaded, err := r.Load(t.Context(), saved(t, all...), "", image.Quiet{})
	if err == nil || !slices.Equal(loaded, names[:6]) || len(shown(t, r)) != 6 {
		t.Errorf("loaded %q, and has %q: %v", loaded, shown(t, r), err)
	}
	if n := layers.prepared.Load(); n > 1+8 {
		t.Errorf("%d layers were unpacked, but there are 9", n)
	}
}

func TestCommandsAmongManyImages(t *testing.T) {
	const many = 25
	r, ctx := newHost(t).start(t), t.Context()
	id := imageID(t, r.loadMany(t, many)[3])
	records, layers := r.countReads(t)
	collections := r.CountCollections()

	find := func(ref string) func() error {
		return func() error { _, err := r.Image(ctx, ref); return err }
	}
	remove := func(ref string) func() error {
		return func() error { _, err := r.RemoveImage(ctx, ref, false, noUsers); return err }
	}
	for _, c := range []struct {
		name string
		run  func() error
	}{
		{"name", find("app:3")},
		{"ID", find(id)},
		{"short ID", find(image.ShortID(id))},
		{"resolve", func() error { _, err := r.Resolve(ctx, id); return err }},
		{"offer", func() error { _, err := r.Offer(ctx, "app:3"); return err }},
		{"tag", func() error { return r.Tag(ctx, "app:3", "other") }},
		{"load", func() error { r.loadMany(t, 1); return nil }},
		{"remove", remove("app:4")},
		{"remove another", remove("app:5")},
	} {
		records.Store(0)
		layers.measured.Store(0)
		if err := c.run(); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if records.Load() > many/2 || layers.measured.Load() > 1 {
			t.Errorf("%s: read %d records and measured %d layers", c.name, records.Load(), layers.measured.Load())
		}
	}

	layers.measured.Store(0)
	if all, err := r.Images(ctx); err != nil || len(all) != many-2 || layers.measured.Load() > 0 {
		t.Errorf("listed %d images and measured %d layers: %v", len(all), layers.measured.Load(), err)
	}

	if *collections != 0 {
		t.Errorf("%d collections for two small images", *collections)
	}
	if _, err := r.TotalSize(ctx); err != nil || *collections != 1 {
		t.Errorf("%d collections before the size is taken: %v", *collections, err)
	}

	_, err := r.Load(ctx, saved(t, large(t, "large", 32<<20)), "", image.Quiet{})
	if err := errors.Join(err, remove("large")()); err != nil || *collections != 2 {
		t.Errorf("a large image is not collected at once: %d collections, %v", *collections, err)
	}
}

func TestPruneCollectsOnce(t *testing.T) {
	r, ctx := newHost(t).start(t), t.Context()
	all := r.loadMany(t, 3)
	collections := r.CountCollections()
	for _, img := range all {
		if _, err := r.RemoveImage(image.Prune(ctx), img.Names[0], false, noUsers); err != nil {
			t.Fatal(err)
		}
	}
	if size, err := r.TotalSize(ctx); err != nil || size != 0 || *collections != 1 {
		t.Errorf("%d bytes are left after %d collections: %v", size, *collections, err)
	}
}

// countedLabels counts the changes of labels that have a transaction of their own.
type countedLabels struct {
	content.Store
	alone *atomic.Int64
}

func (c countedLabels) Update(ctx context.Context, info content.Info, fields ...string) (content.Info, error) {
	if ctx.Value(batchKey{}) == nil {
		c.alone.Add(1)
	}
	return c.Store.Update(ctx, info, fields...)
}

type batchKey struct{}

func TestLabelsShareTheTransactionOfTheBlobs(t *testing.T) {
	r := newHost(t).start(t)
	plain, snapshotter, alone := r.Client(), r.runtime.Snapshotter(), new(atomic.Int64)
	counted, err := containerd.New("", containerd.WithServices(
		containerd.WithLeasesService(plain.LeasesService()),
		containerd.WithContentStore(countedLabels{plain.ContentStore(), alone}),
		containerd.WithDiffService(plain.DiffService()),
		containerd.WithImageStore(plain.ImageService()),
		containerd.WithSnapshotters(map[string]snapshots.Snapshotter{snapshotter: plain.SnapshotService(snapshotter)}),
	))
	if err != nil {
		t.Fatal(err)
	}
	r.SetClient(counted)
	r.SetBatch(func(ctx context.Context, fn func(context.Context) error) error {
		return fn(context.WithValue(ctx, batchKey{}, true))
	})

	if r.loadMany(t, 2); alone.Load() > 0 {
		t.Errorf("%d further transactions", alone.Load())
	}
}

func TestRecordsThatAnotherProgramChanges(t *testing.T) {
	r := newHost(t).start(t)
	ctx := r.WithNamespace(t.Context())
	id := imageID(t, r.loadMany(t, 2)[0])

	const old, renamed = "docker.io/library/app:0", "docker.io/library/renamed:1"
	records := r.Client().ImageService()
	rec, err := records.Get(ctx, old)
	rec.Name = renamed
	_, createErr := records.Create(ctx, rec)
	if err := errors.Join(err, createErr, records.Delete(ctx, old)); err != nil {
		t.Fatal(err)
	}

	if img, err := r.Image(ctx, id); err != nil || !slices.Equal(img.RepoTags, []string{"renamed:1"}) {
		t.Errorf("names %q, %v", img.RepoTags, err)
	}
	if _, err := r.Image(ctx, "app:0"); !errdefs.IsNotFound(err) {
		t.Errorf("the removed name: %v", err)
	}
}

func TestCallersDoNotShareAnImage(t *testing.T) {
	r := newHost(t).start(t)
	r.loadMany(t, 1)
	for range 2 {
		img, err := r.Image(t.Context(), "app:0")
		if err != nil || img.Labels["a"] != "b" || img.Config.Config.Env[0] != "N=0" {
			t.Fatalf("%+v, %v", img.Config.Config, err)
		}
		img.Labels["a"], img.Config.Config.Env[0] = "changed", "changed"
	}
}

func TestPullOfAPresentImageVisitsNoFile(t *testing.T) {
	source := newHost(t).start(t).loadAsSource(t, "web:1", "base", "one")
	r := newHost(t).start(t)
	if err := r.PullFrom(t.Context(), "web:1", source, image.Quiet{}); err != nil {
		t.Fatal(err)
	}

	// Counting a layer's files would give another result than this, and cause a repair.
	ctx, sn := r.WithNamespace(t.Context()), r.Client().SnapshotService(r.runtime.Snapshotter())
	const label, wrong = "minictl/tally", "not counted"
	var layers []string
	err := sn.Walk(ctx, func(_ context.Context, info snapshots.Info) error { layers = append(layers, info.Name); return nil })
	for _, name := range layers {
		_, updateErr := sn.Update(ctx, snapshots.Info{Name: name, Labels: map[string]string{label: wrong}}, "labels."+label)
		err = errors.Join(err, updateErr)
	}

	var out lines
	if err := errors.Join(err, r.PullFrom(ctx, "web:1", source, &out)); err != nil {
		t.Fatal(err)
	}
	for _, name := range layers {
		if info, err := sn.Stat(ctx, name); err != nil || info.Labels[label] != wrong {
			t.Errorf("the files of %s were counted: %v", name, err)
		}
	}
	if n := len(slices.Collect(matching(out, "Already exists"))); n > 0 {
		t.Errorf("%d layers were leased one by one: %q", n, out)
	}
}
