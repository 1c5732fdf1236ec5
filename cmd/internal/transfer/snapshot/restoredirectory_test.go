package snapshot

import (
	"os"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/need"
)

// withCopiedDirectory replaces db with a service that only has a directory on a. It returns that directory, and its copy.
func (w *world) withCopiedDirectory() (dir string, copied api.CopyRef) {
	dir = w.t.TempDir() + "/db"
	must(w.t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/rows", []byte("1"), 0o600))
	db := w.mountPaths(dir)
	w.bindDirectory("db", "a", dir)
	w.pass(firstCopyDeadline)
	return dir, api.CopyRef{Volume: db.DirectoryVolume(dir)}
}

func (w *world) bindDirectory(service, host, dir string) {
	b := &object.Binding{Replica: object.Replica{Service: service, Slot: 1}, Volume: dir, Node: host, Host: host, Used: true}
	w.put(b.Key(), b)
}

func TestReplicaCrashesOnItsRestoredDirectory(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		_, copied := w.withCopiedDirectory()
		w.setTask("0", swarm.TaskStatePending)

		result := make(chan error, 1)
		go func() {
			result <- w.VolumeRestore(t.Context(), api.VolumeRestoreRequest{CopyRef: copied}, discardProgress{})
		}()
		for _, id := range []string{"0", "1", "2"} {
			w.pass(time.Second)
			w.setTask(id, swarm.TaskStateRunning)
			w.pass(time.Second)
			w.setTask(id, swarm.TaskStateFailed)
		}
		wantError(t, <-result, "db.1 keeps failing on that data")
	})
}

func TestRestoreNamesTheServiceThatHasTheDirectory(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		dir, copied := w.withCopiedDirectory()
		other := newDB()
		other.ID, other.Spec.Name = "blog", "blog"
		w.put(object.KeyService+"blog", other)
		w.bindDirectory("blog", "b", dir)

		_, err := w.VolumeRestorePlan(t.Context(), api.VolumeRestoreRequest{CopyRef: copied, To: "b"})
		wantError(t, err, "service blog has its own data in "+dir)
	})
}
