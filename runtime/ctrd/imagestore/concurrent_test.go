package imagestore_test

import (
	"context"
	"runtime"
	"testing"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/image"
)

// hookedLeases calls afterCreate once, when containerd has stored a lease and the lease's creator has not heard so yet.
type hookedLeases struct {
	leases.Manager
	afterCreate func()
}

func (h *hookedLeases) Create(ctx context.Context, opts ...leases.Opt) (leases.Lease, error) {
	lease, err := h.Manager.Create(ctx, opts...)
	if hook := h.afterCreate; hook != nil {
		h.afterCreate = nil
		hook()
	}
	return lease, err
}

func (r *fixture) afterNextLease(t *testing.T, hook func()) {
	t.Helper()
	plain := r.Client()
	hooked, err := containerd.New("", containerd.WithServices(
		containerd.WithLeasesService(&hookedLeases{Manager: plain.LeasesService(), afterCreate: hook}),
		containerd.WithContentStore(plain.ContentStore()),
		containerd.WithImageStore(plain.ImageService()),
		containerd.WithSnapshotters(map[string]snapshots.Snapshotter{
			r.runtime.Snapshotter(): plain.SnapshotService(r.runtime.Snapshotter()),
		}),
	))
	if err != nil {
		t.Fatal(err)
	}
	r.SetClient(hooked)
}

// loadAsSource loads an image with the given layers, and returns the source from which it can be pulled.
func (r *fixture) loadAsSource(t *testing.T, name string, layers ...string) image.Source {
	t.Helper()
	if _, err := r.Load(t.Context(), saved(t, tiny(t, runtime.GOARCH, []string{name}, layers...)), "", image.Quiet{}); err != nil {
		t.Fatal(err)
	}
	offer, err := r.Offer(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return image.Source{Root: offer.Root, Open: r.Blob}
}

// The tasks of a deploy pull one image side by side. A pull that ends must leave the lease of a pull that just begins.
func TestPullEndsWhileAnotherBegins(t *testing.T) {
	r := newHost(t).start(t)
	source := r.loadAsSource(t, "busybox:latest", "one")
	pull := func() {
		if err := r.PullFrom(t.Context(), "busybox@"+source.Root.Digest.String(), source, image.Quiet{}); err != nil {
			t.Error(err)
		}
	}

	r.afterNextLease(t, pull)
	pull()
}

// A pull keeps a layer that it has found unpacked, although the only image with that layer is removed.
func TestPullKeepsSharedLayer(t *testing.T) {
	source := newHost(t).start(t).loadAsSource(t, "web:2", "base", "two")
	r := newHost(t).start(t)
	r.loadAsSource(t, "web:1", "base", "one")

	removeOldImage := func(status string) {
		if status != "Extracting" { // said only of the second layer
			return
		}
		if _, err := r.RemoveImage(t.Context(), "web:1", false, noUsers); err != nil {
			t.Error(err)
		}
	}
	if err := r.PullFrom(t.Context(), "web:2", source, &watch{new(lines), removeOldImage}); err != nil {
		t.Fatal(err)
	}
	if _, layers := stored(t, r); layers != 2 {
		t.Errorf("%d layers are stored, want 2", layers)
	}
}

// An image is not reported as present between the decision to drop it and its removal.
func TestImageWaitsForDrop(t *testing.T) {
	r := newHost(t).start(t)
	ref := image.Pending("web", "token")
	r.loadAsSource(t, ref, "one")
	names, err := r.Names(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r.loadAsSource(t, "other:1", "two")

	for _, unused := range []bool{false, true} {
		dropped, err := r.Drop(t.Context(), names[0], func() (bool, error) {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if _, err := r.Image(ctx, ref); err == nil {
				t.Error("the image is found although it may be about to go")
			}

			_, err := r.Image(t.Context(), "other:1")
			return unused, err
		})
		if err != nil || dropped != unused {
			t.Fatalf("unused %t: dropped %t, %v", unused, dropped, err)
		}
		if _, err := r.Image(t.Context(), ref); errdefs.IsNotFound(err) != unused {
			t.Errorf("unused %t: %v", unused, err)
		}
	}
}
