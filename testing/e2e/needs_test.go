package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestNothingNeededIsRemoved goes through the commands that remove or leave data without naming it, on a manager and a worker.
func TestNothingNeededIsRemoved(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	worker.MustMinictl(joinLine(t, manager.MustMinictl("cluster", "token", "--role", "worker"))...)

	t.Run("prune and export", func(t *testing.T) { pruneAndExport(t, l, manager, worker) })
	t.Run("undo", func(t *testing.T) { failedRun(t, manager) })
	t.Run("anonymous volume", func(t *testing.T) { anonymousData(t, l, manager, worker) })
	t.Run("parent folder", func(t *testing.T) { parentFolder(t, l, manager) })

	worker.MustMinictl("volume", "create", "idle")
	manager.StopDaemon()
	fails(t, worker, 1, `find out what services need.*volume \w+ stays`, "volume", "prune", "-af")
	worker.MustMinictl("volume", "rm", "idle")
}

// serviceSays waits until a command in a service's replica prints what is wanted.
func serviceSays(l *lab.Lab, h *lab.Host, want, service, command string) {
	l.Eventually(patient, func() error {
		if out, errs, _ := h.Minictl("service", "exec", service, "sh", "-c", command); out != want {
			return errf("%s in %s: %q, want %q: %s", command, service, out, want, errs)
		}
		return nil
	})
}

func pruneAndExport(t *testing.T, l *lab.Lab, manager, worker *lab.Host) {
	t.Helper()
	hosts := []*lab.Host{manager, worker}
	for _, h := range hosts {
		h.MustMinictl("run", "--rm", "--network", "none", "-v", "twice:/d", "-v", "slot-7:/s", "-v", "idle:/i", "busybox",
			"sh", "-c", "echo "+h.Name()+" > /d/rows")
	}
	manager.MustMinictl("service", "create", "-d", "--name", "zero", "--replicas", "0", "--mount", "src=slot-{{.Task.Slot}},dst=/s", "httpd")
	manager.MustMinictl("service", "create", "-d", "--name", "two", "--stop-grace-period", "0s", "--mount", "src=twice,dst=/d",
		"busybox", "sleep", "3600")

	for _, h := range hosts {
		h.MustMinictl("volume", "prune", "-af")
		wantMatch(t, "volumes on "+h.Name(), h.MustMinictl("volume", "ls", "-q"), `^slot-7\ntwice\n$`)
		h.MustMinictl("image", "prune", "-af")
		h.MustMinictl("image", "inspect", "httpd")
	}

	for i, h := range hosts {
		l.Eventually(patient, func() error { // until the host has reported its volume
			if _, errs, code := manager.Minictl("service", "bind", "two", h.Name()); code != 0 {
				return errf("%s", errs)
			}
			return nil
		})
		serviceSays(l, manager, h.Name()+"\n", "two", "cat /d/rows")

		h.MustMinictl("volume", "export", "-o", "/run/twice.tar", "twice")
		_, errs, code := hosts[1-i].Minictl("volume", "export", "-o", "/run/twice.tar", "twice")
		if code != 1 || !strings.Contains(errs, "the one in use is on "+h.Name()) {
			t.Errorf("export of the old copy: %d, %s", code, errs)
		}
		hosts[1-i].MustMinictl("volume", "export", "--force", "-o", "/run/twice.tar", "twice")
	}
}

func failedRun(t *testing.T, h *lab.Host) {
	t.Helper()
	const dir = "/var/lib/minictl/volumes/unknown/_data"
	h.MustRun("sh", "-c", "mkdir -p $0 && echo 1 > $0/rows", dir)
	h.MustMinictl("network", "create", "--subnet", "10.77.0.0/24", "small")

	if _, _, code := h.Minictl("run", "-v", "unknown:/d", "--network", "small", "--ip", "10.78.0.2", "busybox", "true"); code == 0 {
		t.Fatal("an address outside the subnet was taken")
	}
	if _, err := os.Stat(h.Path(dir + "/rows")); err != nil {
		t.Error(err)
	}
}

func anonymousData(t *testing.T, l *lab.Lab, from, to *lab.Host) {
	t.Helper()
	volumeImage(t, from)
	from.MustMinictl("volume", "create", "outer")
	_, warning, _ := from.Minictl("service", "create", "-d", "--name", "db", "--stop-grace-period", "0s", "--mount", "src=outer,dst=/outer",
		"wants", "sleep", "3600")
	wantMatch(t, "create", warning, `anonymous volume at /data,`)
	serviceSays(l, from, "1\n", "db", "echo 1 | tee /data/rows")
	from.MustMinictl("service", "update", "-d", "--env-add", "NEW=1", "db")
	serviceSays(l, from, "1 1\n", "db", "echo $NEW $(cat /data/rows)")

	wantMatch(t, "move", from.MustMinictl("volume", "move", "outer", to.Name()), `Warning: db\.1\S* has files at /data .* stays on host1`)
	from.MustMinictl("service", "rm", "db")

	kept := func(h *lab.Host) string {
		return h.MustMinictl("volume", "ls", "-q", "-f", "label=io.minictl.kept.service=db")
	}
	l.Eventually(patient, func() error {
		const ofDB = "label=com.docker.swarm.service.name=db" // the ID in another task's name may contain "db"
		if out := from.MustMinictl("ps", "-aq", "-f", ofDB) + to.MustMinictl("ps", "-aq", "-f", ofDB); out != "" {
			return errf("containers are left: %s", out)
		}
		return nil
	})

	name := strings.TrimSpace(kept(from))
	wantMatch(t, "rows", from.MustMinictl("run", "--rm", "--network", "none", "-v", name+":/d", "busybox", "cat", "/d/rows"), `^1\n$`)
	wantMatch(t, "volumes with only the image's files", kept(to), `^$`)
	wantMatch(t, "prune", from.MustMinictl("volume", "prune", "-f"), name)

	from.MustMinictl("service", "create", "-d", "--name", "cache", "--stop-grace-period", "0s", "--label", "io.minictl.volumes=anywhere",
		"--constraint", "node.hostname=="+from.Name(), "wants", "sleep", "3600")
	serviceSays(l, from, "1\n", "cache", "echo 1 | tee /data/rows")
	from.MustMinictl("service", "rm", "cache")
	l.Eventually(patient, func() error {
		if out := from.MustMinictl("volume", "ls", "-q", "-f", "label=com.docker.volume.anonymous"); out != "" {
			return errf("a service whose volumes do not matter has left %s", out)
		}
		return nil
	})
}

func parentFolder(t *testing.T, l *lab.Lab, h *lab.Host) {
	t.Helper()
	const service = `  %s: {image: busybox, command: sleep 3600, stop_grace_period: 0s, volumes: ['%s']}` + "\n"
	p, elsewhere := newAppFolder(t, "shop"), "minictl --node host1 deploy"
	p.write("data/db/rows", "seed\n")

	db := "services:\n" + fmt.Sprintf(service, "db", "./data/db:/d")
	p.write("compose.yaml", db)
	wantMatch(t, "the first deploy", p.run(h, 0, elsewhere), `./data/db stays in a volume`)
	serviceSays(l, h, "1\n", "shop_db", "echo 1 | tee /d/rows")

	p.write("compose.yaml", db+fmt.Sprintf(service, "backup", "./data:/all:ro"))
	wantMatch(t, "with a backup", p.run(h, 0, elsewhere), `keep +service shop_db`)
	serviceSays(l, h, "1\n", "shop_backup", "cat /all/db/rows")

	p.write("compose.yaml", "services:\n"+fmt.Sprintf(service, "db", "./data:/d"))
	wantMatch(t, "another path", p.run(h, 1, elsewhere), `nothing was changed:\n.*shop_db has its data at /d in volume shop_data-db`)
}
