package e2e

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestWorkerDisk searches a worker's whole data root and its log for what only managers and other hosts' services may know.
func TestWorkerDisk(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	m, w := start(t, l, "host1"), start(t, l, "host2")
	m.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, m, w)
	m.MustMinictl("network", "create", "-d", "overlay", "shop")

	private := map[string][]byte{}
	for service, host := range map[string]string{"db": "host1", "web": "host2"} {
		mark := func(what string) string {
			private[service+"'s "+what] = []byte("the-" + what + "-of-" + service + "-alone")
			return string(private[service+"'s "+what])
		}

		for _, kind := range []string{"secret", "config"} {
			if err := os.WriteFile(m.Path("/run/text"), []byte(mark(kind)), 0o600); err != nil {
				t.Fatal(err)
			}
			m.MustMinictl(kind, "create", service+"-"+kind, "/run/text")
		}
		m.MustMinictl("service", "create", "-q", "--name", service, "--init", "--update-monitor", "1s", "--network", "shop",
			"--constraint", "node.hostname=="+host, "--secret", service+"-secret", "--config", service+"-config",
			"--env", "PASSWORD="+mark("environment"), "--label", "auth="+mark("label"), "busybox", "sleep", "inf")
	}

	for _, role := range []string{"worker", "manager"} {
		private["the "+role+"s' token"] = []byte(strings.Split(m.MustMinictl("cluster", "token", "-q", "--role", role), "-")[2])
	}

	ring, err := os.ReadFile(m.Path("/var/lib/minictl/cluster/sealing.json"))
	if err != nil {
		t.Fatal(err)
	}
	private["the sealing key"] = inspect[struct{ Keys [][]byte }](t, "["+string(ring)+"]").Keys[0]

	replica := strings.TrimSpace(w.MustMinictl("ps", "-q", "--filter", "name=^web."))
	wantMatch(t, "the worker's own secret", w.MustMinictl("exec", replica, "cat", "/run/secrets/web-secret"), `^the-secret-of-web-alone$`)
	log := w.Running().Output()
	w.StopDaemon() // which saves all

	want := []string{"web's config", "web's environment", "web's label"}
	if got := found(t, w, log, private); !slices.Equal(got, want) {
		t.Errorf("the worker has %q, want %q", got, want)
	}

	// The search must be able to find them.
	delete(private, "db's secret")
	delete(private, "web's secret")
	if got := found(t, m, "", private); len(got) != len(private) {
		t.Errorf("the manager has only %q", got)
	}
}

// found returns the sorted names of those texts that are in log, or in a file below the host's data root.
func found(t *testing.T, h *lab.Host, log string, texts map[string][]byte) []string {
	t.Helper()

	names := map[string]bool{}
	search := func(b []byte) {
		for name, text := range texts {
			if holds(b, text, 2) {
				names[name] = true
			}
		}
	}
	search([]byte(log))

	seen := map[uint64]bool{} // inodes: busybox has hundreds of names
	err := filepath.WalkDir(h.Path("/var/lib/minictl")+"/", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "programs" { // minictl itself
			return fs.SkipDir
		}

		var file syscall.Stat_t
		if err == nil && d.Type().IsRegular() && syscall.Stat(path, &file) == nil { // a temporary file may be gone
			if file.Nlink > 1 && seen[file.Ino] {
				return nil
			}
			seen[file.Ino] = true

			b, _ := os.ReadFile(path)
			search(b)
		}
		if errors.Is(err, fs.ErrNotExist) && d != nil { // a container has just been removed
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(maps.Keys(names))
}

// holds looks for text in b, also below layers of base64 at any alignment.
func holds(b, text []byte, layers int) bool {
	for shift := 0; shift < 3 && layers > 0; shift++ {
		rest := text[shift:]
		if holds(b, base64.StdEncoding.AppendEncode(nil, rest[:len(rest)/3*3]), layers-1) {
			return true
		}
	}
	return bytes.Contains(b, text)
}
