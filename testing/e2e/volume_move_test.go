package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// movers are two hosts between which the service db and its volumes data and wal go back and forth. A third watches.
type movers struct {
	l               *lab.Lab
	from, to, third *lab.Host
	rows            string // all that db has been given
}

// write adds a row on the host that should have db, and checks that no earlier row is lost and no other copy is writable.
func (m *movers) write(t *testing.T, row string) {
	t.Helper()
	var db string
	m.l.Eventually(patient, func() error {
		// The service stops for a hold, so this also shows that none is left.
		task, _, _ := m.from.Minictl("service", "ps", "db", "-f", "desired-state=running", "--format", "{{.Node}} {{.CurrentState}}")
		db = strings.TrimSpace(m.from.MustMinictl("ps", "-q", "-f", "name=^db"))
		if db == "" || !strings.HasPrefix(task, m.from.Name()+" Running") {
			return errf("%s: db does not run on %s: %s", row, m.from.Name(), task)
		}

		if left, _ := os.ReadDir(m.to.Path("/var/lib/minictl/volumes/.incoming")); len(left) > 0 {
			return errf("%s: a partial copy is left", row)
		}

		add := "for f in /data/rows /wal/rows; do grep -qsx $0 $f || echo $0 >> $f; done"
		if _, errs, code := m.from.Minictl("exec", db, "sh", "-c", add, row); code != 0 {
			return errf("%s: %s", row, errs)
		}
		return nil
	})

	m.rows += row + "\n"
	for _, name := range []string{"data", "wal"} {
		if got, err := os.ReadFile(m.from.Path("/var/lib/minictl/volumes/" + name + "/_data/rows")); string(got) != m.rows {
			t.Fatalf("%s: %s has %q, want %q: %v", row, name, got, m.rows, err)
		}
		if out, _, code := m.to.Minictl("volume", "inspect", name); code == 0 && !strings.Contains(out, `"MovedTo": "`+m.from.Name()) {
			t.Fatalf("%s: a second live copy: %s", row, out)
		}
	}
}

func (m *movers) command() []string { return []string{"volume", "move", "data", "wal", m.to.Name()} }

func (m *movers) swap() { m.from, m.to = m.to, m.from }

func TestVolumeMove(t *testing.T) {
	t.Parallel()
	l := breakable(t)
	m := &movers{l: l, from: start(t, l, "host1"), to: start(t, l, "host2"), third: start(t, l, "host3")}
	line := joinLine(t, m.from.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	m.to.MustMinictl(line...)
	m.third.MustMinictl(line...)

	// The last words of each replica can only be in the final pass.
	m.third.MustMinictl("service", "create", "-d", "--name", "db", "--constraint", "node.hostname==host1", "--update-monitor", "100ms",
		"--restart-delay", "100ms", "--mount", "src=data,dst=/data", "--mount", "src=wal,dst=/wal",
		"busybox", "sh", "-c", "trap 'echo bye >> /data/last; exit' TERM; sleep 3600 & wait")
	m.write(t, "first")

	m.offDrainedHost(t)
	m.throughDeaths(t)

	l.Eventually(patient, func() error {
		if _, errs, code := m.to.Minictl("volume", "rm", "data"); code != 0 { // despite the containers of ended tasks
			return errf("%s", errs)
		}
		return nil
	})

	m.third.MustMinictl("service", "scale", "-d", "db=0")
	l.Eventually(patient, func() error {
		if out := m.from.MustMinictl("ps", "-q"); out != "" {
			return errf("still running: %s", out)
		}
		return nil
	})
	m.from.MustMinictl("container", "prune", "-f")
	m.from.MustMinictl("volume", "prune", "-af")
	wantMatch(t, "volumes after prune", m.from.MustMinictl("volume", "ls", "-q"), `^data\nwal\n$`)

	_, warning, _ := m.third.Minictl("node", "rm", "-f", m.from.Name())
	wantMatch(t, "node rm", warning, `db\.1 cannot run without the data on `+m.from.Name())
}

func (m *movers) offDrainedHost(t *testing.T) {
	t.Helper()
	fails(t, m.third, 1, `minictl service update --constraint-rm 'node.hostname==host1' db`, m.command()...)
	m.third.MustMinictl("service", "update", "-d", "--constraint-rm", "node.hostname==host1", "db")
	fails(t, m.third, 1, `minictl volume move --from host1 data wal host2`, "volume", "move", "data", "host2")

	m.from.MustMinictl("volume", "export", "-o", "/run/data.tar", "data")
	m.from.MustMinictl("volume", "import", "-i", "/run/data.tar", "restored")
	wantMatch(t, "import", m.from.MustMinictl("run", "--rm", "-v", "restored:/v", "busybox", "cat", "/v/rows"), `^first\n$`)

	_, warning, _ := m.third.Minictl("node", "update", "--availability", "drain", "host1")
	wantMatch(t, "drain", warning, `db\.1 cannot run.*\n  minictl volume move --from host1 data wal host2\n`)
	for range 2 { // it is safe to repeat
		m.third.MustMinictl(strings.Fields(lines(warning)[1])[1:]...)
	}
	m.swap()
	m.write(t, "drained")
	fails(t, m.to, 125, `volume data has moved to host2`, "run", "--rm", "-v", "data:/v", "busybox", "true")
	fails(t, m.to, 1, `volume restored is not empty`, "volume", "import", "-i", "/dev/zero", "restored")

	m.third.MustMinictl("node", "update", "--availability", "active", "host1")
	wantMatch(t, "move back", m.to.MustMinictl(m.command()...), `db\.1 runs on host1`)
	m.swap()
	m.write(t, "back")
	wantMatch(t, "last words", m.from.MustRun("cat", "/var/lib/minictl/volumes/data/_data/last"), `^bye\nbye\n$`)
}

// throughDeaths ends the client, and then a daemon at each step.
func (m *movers) throughDeaths(t *testing.T) {
	t.Helper()
	bin := built(t, "minictl-failpoint")
	arm(t, m.to, "move-received wait")
	client := m.third.Start(append([]string{bin}, m.command()...)...)
	m.l.Eventually(patient, func() error {
		if !strings.Contains(client.Output(), "Copying") {
			return errf("not begun: %s", client.Output())
		}
		return client.Kill()
	})
	m.write(t, "client")
	disarm(t, m.to)

	for _, c := range []struct {
		step          string
		target, moves bool
	}{
		{step: "move-received", target: true},
		{step: "move-held"},
		{step: "move-frozen"},
		{step: "move-retired"},
		{step: "move-commit", target: true},
		{step: "move-committed", target: true, moves: true},
		{step: "move-installed", target: true, moves: true},
		{step: "move-handed", moves: true},
		{step: "move-rebound", moves: true},
	} {
		victim := m.from
		if c.target {
			victim = m.to
		}

		arm(t, victim, c.step+" kill")
		daemon := victim.Running()
		m.l.Eventually(patient, func() error { // a move is refused until the hosts have recovered from the last
			_, errs, code := m.third.Minictl(m.command()...)
			t.Logf("%s: %d %s", c.step, code, errs)
			_, err := daemon.Wait(time.Second)
			return err
		})
		disarm(t, victim)

		if c.moves {
			m.swap()
		}
		if c.moves && !c.target {
			m.write(t, c.step+"-alone") // the target does not wait for the source
		}
		victim.RestartDaemon()
		m.write(t, c.step)
	}
}

// TestMoveOfARemovedVolume follows the error's advice to restore the old copy, which is all that remains of the volume.
func TestMoveOfARemovedVolume(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	source, target := pair(t, lab.New(t))
	source.MustMinictl("run", "--rm", "-v", "data:/d", "busybox", "sh", "-c", "echo precious >/d/rows")
	source.MustMinictl("volume", "move", "data", "host2")
	target.MustMinictl("volume", "rm", "data")

	_, message, _ := source.Minictl("volume", "move", "data", "self")
	wantMatch(t, "the refusal", message, "minictl volume restore data\n")
	wantMatch(t, "the copies", target.MustMinictl("volume", "copies", "data"), "host1 .*left by a move")
	target.MustMinictl("volume", "restore", "data", "--force")
	wantMatch(t, "the rows", source.MustMinictl("run", "--rm", "-v", "data:/d", "busybox", "cat", "/d/rows"), "precious")
}

func TestExportIsOneInstant(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("volume", "create", "--opt", "type=tmpfs", "--opt", "device=tmpfs", "memory")

	// The large file lies between the two counters in the archive.
	const inStep = `head -c 20000000 /dev/urandom >/d/m; while :; do i=$((i+1)); echo $i >>/d/a; echo $i >>/d/z; done`
	for _, volume := range []string{"disk", "memory"} {
		h.MustMinictl("run", "-d", "--name", volume, "-v", volume+":/d", "busybox", "sh", "-c", inStep)
		h.MustMinictl("exec", volume, "sh", "-c", "until [ -s /d/z ]; do sleep 0.01; done")
		h.MustMinictl("volume", "export", "-o", "/run/export.tar", volume)
		h.MustMinictl("rm", "-f", volume)

		first := lastNumber(h.MustRun("tar", "-xOf", "/run/export.tar", "./a"))
		second := lastNumber(h.MustRun("tar", "-xOf", "/run/export.tar", "./z"))
		if second == 0 || first != second && first != second+1 {
			t.Errorf("%s: the counters are %d and %d", volume, first, second)
		}
	}
	wantMatch(t, "the temporary copies", h.MustRun("ls", lab.DataRoot+"/copies"), `^$`)
}
