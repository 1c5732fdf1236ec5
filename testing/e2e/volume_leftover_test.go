package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestLeftoversOfMoves types all commands at host1, as a laptop's context does, while a volume without copies goes back and forth.
func TestLeftoversOfMoves(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	join(t, h1, h2)
	h2.MustMinictl("run", "--rm", "-v", "data:/d", "busybox", "sh", "-c", "echo rows >/d/table")
	awaitPrinted(l, h1, "volume copies", `data +host2`)
	createReplicas(t, h1, "--name db --stop-grace-period 0s --update-monitor 100ms --mount src=data,dst=/d", "sleep 3600")
	serviceSays(l, h1, "rows\n", "db", "cat /d/table")

	t.Log("the last line of a move removes the old copy, and nothing removes the data of a stopped service")
	h1.MustMinictl("service", "scale", "db=0")
	_, advice, _ := strings.Cut(h1.MustMinictl("volume", "move", "data", "host1"), "\n    minictl ")
	fails(t, h1, 1, `on host1 it has the current data of db.*\n    minictl service rm db\n`, "volume", "rm", "-f", "data")
	wantMatch(t, "the advice of an error on host2", h1.MustRun("sh", "-c", `! "$0" --node host2 run --rm -v data:/d busybox true 2>&1`,
		built(t, "minictl")), `minictl volume move data host2, .* minictl --node host2 volume rm data`)
	awaitPrinted(l, h1, advice, `^data\n$`)
	wantMatch(t, "the volumes of host2", h2.MustMinictl("volume", "ls", "-q"), `^$`)

	t.Log("the containers of a job's earlier runs do not keep the old copy")
	h1.MustMinictl("service", "create", "--name", "report", "--mode", "replicated-job", "--mount", "src=reports,dst=/d", "busybox",
		"sh", "-c", "echo sums >/d/report")
	from, to := h1, h2
	if strings.Contains(h2.MustMinictl("volume", "ls", "-q"), "reports") {
		from, to = h2, h1
	}
	awaitPrinted(l, h1, "volume copies", `reports +`+from.Name())
	_, advice, _ = strings.Cut(h1.MustMinictl("volume", "move", "reports", to.Name()), "\n    minictl ")
	wantMatch(t, "the advice", h1.MustMinictl(strings.Fields(advice)...), `^reports\n$`)
	h1.MustMinictl("service", "rm", "report")

	t.Log("an evacuation restores what a move has left")
	h1.MustMinictl("service", "scale", "-d", "db=1")
	h1.MustMinictl("volume", "move", "data", "host2")
	h2.Halt()
	awaitPrinted(l, h1, "node ls", `host2 +Down`)
	wantMatch(t, "the plan", h1.MustMinictl("node", "evacuate", "--force", "host2"), `restore +data on host1, from the copy`)
	serviceSays(l, h1, "rows\n", "db", "cat /d/table")

	t.Log("an empty start keeps the data of the host that has returned")
	h2.Boot()
	h2.Daemon()
	awaitPrinted(l, h1, "cluster status", `superseded volume data on host2`)
	awaitPrinted(l, h1, "service bind --empty db host2", "a new, empty volume")
	serviceSays(l, h1, "empty\n", "db", "ls /d; echo empty")
	wantMatch(t, "the copy", h1.MustMinictl("volume", "export", "--copy", "--from", "host2", "data"), "rows")
}

// TestLeftoverDoesNotStandForProjectFiles removes a relative mount's volume after a move. No deploy may start an empty one.
func TestLeftoverDoesNotStandForProjectFiles(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h1, _ := pair(t, lab.New(t))
	p := newAppFolder(t, "shop")
	p.write("site/page", "seed")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    command: sleep 3600
    stop_signal: SIGKILL
    volumes: [{type: bind, source: ./site, target: /site, x-mount: data}]
`)
	p.run(h1, 0, "minictl deploy")
	name := strings.TrimSpace(h1.MustMinictl("volume", "ls", "-q"))
	p.run(h1, 0, "minictl volume move "+name+" host2 && minictl compose rm -sf web && minictl --node host2 volume rm "+name)

	remove := "minictl volume rm " + name
	wantMatch(t, "the deploy beside the old copy", p.run(h1, 1, "minictl deploy"), remove)
	p.run(h1, 0, remove+" && minictl deploy")
	wantMatch(t, "the files", p.run(h1, 0, "minictl compose exec -T web cat /site/page"), `^seed$`)
}

// TestRemovedVolumeStaysRemoved cuts the power right after a removal. The next volume of that name must not have the old files.
func TestRemovedVolumeStaysRemoved(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h := start(t, l, "host1")
	h.MustMinictl("run", "--rm", "-v", "data:/d", "busybox", "sh", "-c", "echo old >/d/row")
	for range 10 { // while the daemon's files grow, their syncs commit the journal for all others
		h.MustMinictl("volume", "create", "other")
		h.MustMinictl("volume", "rm", "other")
	}
	h.MustRun("sync", "-f", lab.DataRoot)
	h.MustMinictl("volume", "rm", "data")

	h.Halt()
	h.Boot()
	h.RestartDaemon()
	wantMatch(t, "the new volume", h.MustMinictl("run", "--rm", "-v", "data:/d", "busybox", "ls", "/d"), `^$`)
}
