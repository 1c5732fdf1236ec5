package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/config"
)

// TestDockersFolders takes docker's daemon.json along with its folders: nothing in them is touched.
func TestDockersFolders(t *testing.T) {
	for _, mark := range []string{"network/files", "runtime-runc"} {
		docker, own := t.TempDir(), t.TempDir()
		if err := os.MkdirAll(filepath.Join(docker, mark), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, cfg := range []config.Config{{DataRoot: docker, ExecRoot: own}, {DataRoot: own, ExecRoot: docker}} {
			if _, err := acquire(cfg); err == nil || !strings.Contains(err.Error(), docker+" is a folder of docker's daemon (it holds "+mark) {
				t.Errorf("%s: %v", mark, err)
			}
		}
		if _, err := os.Stat(filepath.Join(docker, "daemon.lock")); !os.IsNotExist(err) {
			t.Errorf("%s: a lock was left there: %v", mark, err)
		}
	}
}
