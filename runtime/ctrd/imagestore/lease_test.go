package imagestore_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/containerd/containerd/v2/core/snapshots"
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
