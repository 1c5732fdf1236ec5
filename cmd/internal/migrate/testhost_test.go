package migrate

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

// testHost is a host with an empty data root.
type testHost struct {
	Host
	t *testing.T
}

func newTestHost(t *testing.T) *testHost {
	root := t.TempDir()
	db, err := state.Open(filepath.Join(root, "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })

	h := &testHost{Host: Host{Root: root, State: db}, t: t}
	h.Config.DataRoot = root
	return h
}

func (h *testHost) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *testHost) put(bucket state.Bucket, id string, record any) {
	h.t.Helper()
	h.check(h.State.Put(bucket, id, record))
}

func (h *testHost) record(bucket state.Bucket, id string) (found string) {
	h.t.Helper()
	h.check(h.State.EachKey(bucket, func(key string, value []byte) error {
		if key == id {
			found = string(value)
		}
		return nil
	}))
	return found
}

func (h *testHost) writeFile(name, text string) {
	h.t.Helper()
	h.check(os.MkdirAll(filepath.Dir(filepath.Join(h.Root, name)), 0o700))
	h.check(os.WriteFile(filepath.Join(h.Root, name), []byte(text), 0o600))
}

// run returns a migration's notices, one on each line.
func (h *testHost) run(migration func(context.Context, Host) error) string {
	h.t.Helper()
	var said []string
	h.Notify = func(change string) { said = append(said, change) }
	h.check(migration(h.t.Context(), h.Host))
	return strings.Join(said, "\n")
}
