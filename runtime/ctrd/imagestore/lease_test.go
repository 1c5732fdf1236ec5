package imagestore_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"
)

// containerd overlooks a lease that ends while it collects garbage. What a failed load has stored goes all the same.
func TestFailureDuringCollection(t *testing.T) {
	r := newHost(t).start(t)
	failDuringCollection(t, r) // the collection that follows every start may take this garbage
	failDuringCollection(t, r)
}

func failDuringCollection(t *testing.T, r *fixture) {
	t.Helper()
	in, out := io.Pipe()
	failed := make(chan error)
	go func() {
		_, err := r.Load(t.Context(), in, "", new(lines))
		failed <- err
	}()
	archive := saved(t, large(t, "a:1", 1<<20)).Bytes()               // small blobs would stay in memory
	if _, err := out.Write(archive[:len(archive)-1024]); err != nil { // all but the archive's end
		t.Fatal(err)
	}
	eventually(t, "a blob is stored", func() bool { blobs, _ := stored(t, r); return blobs > 0 })

	beginLongCollection(t, r)
	out.CloseWithError(errors.New("the client is gone"))
	if err := <-failed; err == nil {
		t.Fatal("half an archive was loaded")
	}

	eventually(t, "nothing stays", func() bool { blobs, _ := stored(t, r); return blobs == 0 })
}

// A load uses a stored, compressed form of a layer in place of the archive's. That may be collected while the archive arrives.
func TestCollectionDuringLoad(t *testing.T) {
	r := newHost(t).start(t)
	ctx, cs := r.WithNamespace(t.Context()), r.Client().ContentStore()
	img := tiny(t, runtime.GOARCH, []string{"a:1"}, "one")

	var compressed bytes.Buffer
	zw := gzip.NewWriter(&compressed)
	_, err := zw.Write(img.Layers[0])
	if err := errors.Join(err, zw.Close()); err != nil {
		t.Fatal(err)
	}
	blob := ocispec.Descriptor{Digest: digest.FromBytes(compressed.Bytes()), Size: int64(compressed.Len())}
	store := func() error {
		return content.WriteBlob(ctx, cs, "compressed", bytes.NewReader(compressed.Bytes()), blob, content.WithLabels(map[string]string{
			labels.LabelUncompressed: digest.FromBytes(img.Layers[0]).String(), "containerd.io/gc.root": "test",
		}))
	}
	if err := store(); err != nil {
		t.Fatal(err)
	}

	collect := onRead(func() error { return cs.Delete(ctx, blob.Digest) })
	if _, err := r.Load(ctx, io.MultiReader(collect, saved(t, img)), "", new(lines)); err != nil {
		t.Fatalf("the blob has gone meanwhile: %v", err)
	}

	if err := store(); err != nil {
		t.Fatal(err)
	}
	var leased []leases.Resource
	whileUnpacking := statusHook{func() {
		all, _ := r.Client().LeasesService().List(ctx)
		for _, lease := range all {
			resources, _ := r.Client().LeasesService().ListResources(ctx, lease)
			leased = append(leased, resources...)
		}
	}, new(lines)}
	_, err = r.Load(ctx, saved(t, img), "", whileUnpacking)
	if err != nil || !slices.Contains(leased, leases.Resource{ID: blob.Digest.String(), Type: "content"}) {
		t.Errorf("the blob is not among the leased %v: %v", leased, err)
	}
}

// onRead is an empty reader that calls a function.
type onRead func() error

func (f onRead) Read([]byte) (int, error) { return 0, cmp.Or(f(), io.EOF) }

// statusHook calls a function whenever a layer has a new status.
type statusHook struct {
	call func()
	*lines
}

func (h statusHook) Status(string, string, int64, int64) { h.call() }

// beginLongCollection removes a layer of many files, and returns when containerd has begun to delete them.
func beginLongCollection(t *testing.T, r *fixture) {
	t.Helper()
	ctx := r.WithNamespace(t.Context())
	sn := r.Client().SnapshotService(r.runtime.Snapshotter())
	mounts, err := sn.Prepare(ctx, "many", "", snapshots.WithLabels(map[string]string{"containerd.io/gc.root": "test"}))
	if err != nil {
		t.Fatal(err)
	}

	dir := mounts[0].Source // a layer without a parent is a bind mount
	if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	const links = 30000
	for i := range links {
		if err := os.Link(filepath.Join(dir, "file"), filepath.Join(dir, strconv.Itoa(i))); err != nil {
			t.Fatal(err)
		}
	}
	file, err := os.Open(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	if err := sn.Remove(ctx, "many"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the collection begins", func() bool {
		var st unix.Stat_t
		return unix.Fstat(int(file.Fd()), &st) == nil && st.Nlink < links
	})
}
