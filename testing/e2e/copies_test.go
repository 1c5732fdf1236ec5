package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// counting writes each number to /data, and then to /wal. A copy of one instant has the same in both, or one more in /data.
const counting = `trap exit TERM; touch /data/n /wal/n; i=$(tail -n1 /data/n)
while :; do i=$((i+1)); echo $i >>/data/n; echo $i >>/wal/n; [ $((i%20)) = 0 ] && sleep 0.05; done`

// lastWritten returns the last number in a volume on a host.
func lastWritten(h *lab.Host, volume string) int {
	b, _ := os.ReadFile(h.Path("/var/lib/minictl/volumes/" + volume + "/_data/n"))
	return lastNumber(string(b))
}

func lastNumber(text string) int {
	text = strings.TrimSpace(text)
	n, _ := strconv.Atoi(text[strings.LastIndexByte(text, '\n')+1:])
	return n
}

func keepsCounting(l *lab.Lab, h *lab.Host) {
	from := lastWritten(h, "wal")
	l.Eventually(patient, func() error {
		if lastWritten(h, "wal") <= from {
			return errf("db does not write on %s", h.Name())
		}
		return nil
	})
}

// freezerHasEnded looks for a child of the daemon that leads a session and has not been waited for. A daemon that hangs leaves its
// freezer so, whereas the one that runs is there for only a moment.
func freezerHasEnded(h *lab.Host) bool {
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	return slices.ContainsFunc(files, func(file string) bool {
		stat, _ := os.ReadFile(file) // it may be gone
		pid := filepath.Base(filepath.Dir(file))
		return strings.Contains(string(stat), fmt.Sprintf("(exe) Z %d %s %[2]s ", h.Running().Pid(), pid))
	})
}

func TestCopies(t *testing.T) {
	t.Parallel()
	l := breakable(t)
	h1, h2, h3 := start(t, l, "host1"), start(t, l, "host2"), start(t, l, "host3")
	line := joinLine(t, h2.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h1.MustMinictl(line...)
	h3.MustMinictl(line...)

	h1.MustMinictl("volume", "create", "data")
	h1.MustMinictl("service", "create", "--name", "db", "--update-monitor", "100ms", "--restart-delay", "100ms",
		"--health-cmd", "true", "--health-interval", "200ms", "--health-retries", "1", "--constraint", "node.hostname==host1",
		"--mount", "src=data,dst=/data", "--mount", "src=wal,dst=/wal", "busybox", "sh", "-c", counting)
	h1.MustMinictl("service", "update", "-d", "--constraint-rm", "node.hostname==host1", "db")
	db := strings.TrimSpace(h1.MustMinictl("ps", "-q"))
	wantMatch(t, "volume copies", h2.MustMinictl("volume", "copies"), `data +host1 +none`)

	exported := func(volume string) int {
		return lastNumber(h2.MustRun("sh", "-c", `"$0" volume export --copy "$1" | tar -xO ./n`, built(t, "minictl"), volume))
	}
	for range 3 {
		before := lastWritten(h1, "wal")
		wantMatch(t, "volume copy", h2.MustMinictl("volume", "copy", "data", "host3", "--keep", "2"), "Copied data, wal to host3")
		if data, wal := exported("data"), exported("wal"); wal < before || data != wal && data != wal+1 {
			t.Fatalf("the copy has %d in data and %d in wal, after %d", data, wal, before)
		}
	}

	// The daemon hangs while db is frozen, and then it is killed there.
	arm(t, h1, "copy-frozen wait")
	var copying sync.WaitGroup
	var returned atomic.Bool // a busy host may use up the pause on freezing, and then the daemon does not hang
	copying.Go(func() {
		defer returned.Store(true)
		if _, errs, code := h2.Minictl("volume", "copy", "data", "--max-pause", "1s"); code == 0 || !strings.Contains(errs, "thawed after 1s") {
			t.Errorf("a copy that takes too long: %d, %s", code, errs)
		}
	})
	l.Eventually(patient, func() error {
		if !freezerHasEnded(h1) && !returned.Load() {
			return errf("the freezer has not ended")
		}
		return nil
	})
	keepsCounting(l, h1)
	disarm(t, h1)
	copying.Wait()

	arm(t, h1, "copy-frozen kill")
	if _, _, code := h2.Minictl("volume", "copy", "data", "--max-pause", "10m"); code == 0 {
		t.Error("a copy from a daemon that was killed has succeeded")
	}
	keepsCounting(l, h1)
	disarm(t, h1)
	h1.RestartDaemon()
	if got := h1.MustMinictl("ps", "--format", "{{.ID}} {{.Status}}"); !strings.HasPrefix(got, db) || !strings.Contains(got, "(healthy)") {
		t.Fatalf("db was %s, and is now %s", db, got)
	}

	// A file is dropped, and comes back.
	awaitPrinted(l, h2, "node inspect host1 --format {{.Status.State}}", "ready")
	h1.MustMinictl("exec", db, "sh", "-c", "echo rows >/data/table")
	h2.MustMinictl("volume", "copy", "data")
	h1.MustMinictl("exec", db, "mv", "/data/table", "/data/dropped")
	_, advice, _ := strings.Cut(h2.MustMinictl("volume", "restore", "data", "--as", "rescue"), "\n    minictl ")
	h2.MustRun("bash", "-c", `"$0" `+advice, built(t, "minictl")) // only bash reads the quotes around a line break
	wantMatch(t, "its command",
		h1.MustMinictl("container", "inspect", "-f", "{{index .Config.Cmd 2}}", "rescue"), regexp.QuoteMeta(counting))
	wantMatch(t, "the table beside the live volume", h1.MustMinictl("exec", "rescue", "cat", "/data/table"), `^rows\n$`)
	h1.MustMinictl("rm", "-f", "rescue")
	h1.MustMinictl("exec", db, "ls", "/data/dropped")
	wantMatch(t, "volume restore", h2.MustMinictl("volume", "restore", "data", "--force"), `(?s)is kept on host3 as the copy .*db.1 runs on the restored data`)
	wantMatch(t, "the restored volume", h1.MustRun("ls", "/var/lib/minictl/volumes/data/_data"), `^n\ntable\n$`)
	keepsCounting(l, h1)

	// Its host is cut off, and returns after the restore.
	l.Unplug(h1)
	l.Eventually(patient, func() error {
		if got := h2.MustMinictl("service", "ps", "--no-trunc", "db"); !strings.Contains(got, "`minictl node evacuate host") {
			return errf("no hint:\n%s", got)
		}
		return nil
	})
	h2.MustMinictl("volume", "restore", "data", "--from", "host3", "--force")
	keepsCounting(l, h3)

	l.Plug(h1)
	l.Eventually(patient, func() error {
		if running, v := h1.MustMinictl("ps", "-q"), h1.MustMinictl("volume", "inspect", "wal"); running != "" || !strings.Contains(v, `"Superseded": true`) {
			return errf("host1 runs %q, and has %s", running, v)
		}
		return nil
	})
	awaitPrinted(l, h2, "cluster status", "superseded volume wal on host1")
	if _, errs, _ := h1.Minictl("run", "--rm", "-v", "wal:/wal", "busybox", "true"); !strings.Contains(errs, "is superseded by the one on host3") {
		t.Errorf("writing to the old volume: %s", errs)
	}
	if h1.MustMinictl("volume", "prune", "-af"); lastWritten(h1, "wal") == 0 {
		t.Error("the old volume is gone")
	}
}
