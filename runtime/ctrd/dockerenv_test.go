package ctrd

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/containerd/containerd/v2/core/mount"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
)

func TestDockerEnvIsInContainersButNotInImages(t *testing.T) {
	h := newHost(t)
	r := h.start(t)
	image, id := busybox(t, r), newID()
	if err := r.Create(t.Context(), id, image, nil); err != nil {
		t.Fatal(err)
	}

	// The removal checks that a new container has the file, and leaves the container as an earlier release created it.
	if err := r.RootFS(t.Context(), id, func(root string) error { return os.Remove(filepath.Join(root, dockerEnv)) }); err != nil {
		t.Fatal(err)
	}

	spec := h.spec(id, "sh", "-c", "test -f /.dockerenv && test -x /.dockerenv && ! test -s /.dockerenv && echo new > /file")
	task, err := r.NewTask(t.Context(), id, TaskOptions{Spec: spec})
	if err != nil {
		t.Fatal(err)
	}
	exit := task.Wait()
	if err := task.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if status := waitExit(t, exit); status.Code != 0 {
		t.Fatalf("the process found no empty %s: %+v", dockerEnv, status)
	}
	if _, err := task.Delete(t.Context()); err != nil {
		t.Fatal(err)
	}

	changes, err := r.Changes(t.Context(), id, func(string) bool { return false })
	if err != nil || !slices.Equal(changes, []Change{{"/file", Added}}) {
		t.Errorf("changes %v, %v", changes, err)
	}

	for range 2 { // the second commit finds its layer in the store
		committed, err := r.Commit(t.Context(), id, image, imagestore.CommitOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if names := namesInImageRoot(t, r, committed); !slices.Contains(names, "/file") || slices.Contains(names, dockerEnv) {
			t.Errorf("the committed image has %q", names)
		}
	}
}

func namesInImageRoot(t *testing.T, r *Runtime, image string) (names []string) {
	t.Helper()
	id := newID()
	if err := r.Create(t.Context(), id, image, nil); err != nil {
		t.Fatal(err)
	}
	ctx, done, err := r.client.WithLease(r.ctx(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	defer done(ctx)

	err = r.withImageRoot(ctx, id, func(root string, _ []mount.Mount) error {
		entries, err := os.ReadDir(root)
		for _, entry := range entries {
			names = append(names, "/"+entry.Name())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
