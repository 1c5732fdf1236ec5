package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// releaseFile has a migration that waits until the folder has a file named after its version, and exits with that file's content.
const releaseFile = `
services:
  migrate:
    image: busybox
    command: sh -c 'until test -s /gate/${VERSION}; do usleep 50000; done; echo ${VERSION} >>/gate/log; echo no such column; exit $$(cat /gate/${VERSION})'
    volumes: ["./gate:/gate"]
  web:
    image: busybox
    command: sh -c 'echo ${VERSION} ${STYLE} >/tmp/index.html; exec httpd -f -p 80 -h /tmp'
    init: true
    restart: always
    ports: ["8080:80"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
`

// TestReleasesOutliveTheirClient kills a deploy's client, and the leader after it. A witness leads then.
func TestReleasesOutliveTheirClient(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	witness := l.Host("third")
	witness.Witness("--join", h1.Addr().String(), "--token", strings.TrimSpace(h1.MustMinictl("cluster", "token", "-q")))
	says(t, l, h1, "the quorum needs 2 of host1, host2, third")

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", releaseFile)
	p.write(".env", "VERSION=1\nSTYLE=plain\n")
	p.write("gate/1", "0")
	commit := strings.TrimSpace(p.run(h1, 0, "export GIT_CONFIG_GLOBAL=/dev/null && git init -q -b main && git add compose.yaml && "+
		"git -c user.name=test -c user.email=test@example.com commit -qm first && git rev-parse --short=12 HEAD"))

	tty := h1.TTY(p.shell("TERM=xterm exec minictl deploy")...)
	ends(t, "the first deploy", tty, 0)
	wantMatch(t, "a terminal", tty.Output(), `✔\S* shop_migrate +\d+\.\ds  completed\s+\S*✔\S* shop_web +\d+\.\ds  running \(1/1\)\s+shop is deployed`)

	lastIs := func(release string) {
		t.Helper()
		l.Eventually(deployTime, func() error {
			if got, _, _ := h2.Minictl("stack", "history", "shop", "--format", "{{.Release}} {{.State}}"); !strings.HasPrefix(got, release+"\n") {
				return errf("the history is\n%s", got)
			}
			return nil
		})
	}
	abandon := func(version string, by syscall.Signal) {
		t.Helper()
		client := h1.Start(p.shell("VERSION=" + version + " exec minictl deploy")...)
		lastIs(version + " deploying")
		if err := client.Signal(by); err != nil {
			t.Fatal(err)
		}
		<-client.Done()
	}
	endsAs := func(history, page string) {
		t.Helper()
		lastIs(history)
		if got := fetch(t, h1, "http://"+h2.Addr().String()+":8080/"); got != page+"\n" {
			t.Errorf("after %q the page is %q, want %q", history, got, page)
		}
	}

	abandon("2", syscall.SIGKILL)
	h2.StopDaemon() // it misses a change, so that only the witness can be elected
	l.Eventually(patient, func() error {
		if _, said, code := h1.Minictl("node", "update", "--label-add", "missed=yes", "host1"); code != 0 {
			return errf("%s", said)
		}
		return nil
	})
	h1.KillDaemon()
	h2.RestartDaemon()
	l.Eventually(patient, func() error {
		if s := statusOf(t, witness); s.Leader != s.Self {
			return errf("the witness does not lead: %+v", s)
		}
		return nil
	})
	h1.RestartDaemon()
	p.write("gate/2", "0")
	endsAs("2 deployed", "2 plain")

	abandon("3", syscall.SIGHUP)
	p.write("gate/3", "4")
	endsAs("3 rolled back", "2 plain")
	wantMatch(t, "the history", h1.MustMinictl("stack", "history", "shop", "--no-trunc"),
		`\n3 .* rolled back +root@\S+ +`+commit+` +shop_migrate has failed: task: non-zero exit \(4\), \w+: first\n2 .* deployed .* current, \w+: first\n1 .* deployed `)

	fails(t, h2, 1, `release 3 of shop has not succeeded`, "stack", "rollback", "--to", "3", "shop")
	fails(t, h2, 1, `stack shop has no release 9`, "stack", "rollback", "--to", "9", "shop")
	h2.MustMinictl("stack", "rollback", "--to", "1", "shop")
	endsAs("4 deployed", "1 plain")

	// A migration runs again for a server that waits for it, and not for a deploy that changes nothing.
	p.run(h1, 0, "VERSION=2 minictl deploy")
	wantMatch(t, "an updated dependent", p.run(h1, 0, "VERSION=2 STYLE=bold minictl deploy"), `restart +service shop_migrate\n +shop_web waits for it`)
	wantMatch(t, "no change", p.run(h1, 0, "VERSION=2 STYLE=bold minictl deploy"), `no changes`)
	endsAs("6 deployed", "2 bold")
	if got := h1.MustRun("cat", filepath.Join(p.dir, "gate/log")); got != "1\n2\n3\n2\n2\n" {
		t.Errorf("the migrations that have run are\n%s", got)
	}

	p.run(h2, 0, "minictl compose -p shop ps -a && minictl compose -p shop down -v") // neither host leads
	fails(t, h1, 1, `stack shop has no releases`, "stack", "history", "shop")
}

const restoredFile = `
services:
  db:
    image: busybox
    command: sh -c 'echo ${VERSION} >/version; exec sleep 3600'
    init: true
    restart: always
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 100ms}}
  report:
    image: busybox
    command: sh -c 'cat /run/secrets/key >/tmp/seen'
    secrets: [key]
  tick:
    image: busybox
    command: touch /data/ticked
    volumes: ["data:/data"]
    x-schedule: "@every 1s"
volumes: {data: }
secrets: {key: {file: key.txt}}
`

// TestStackOutlivesItsCluster restores a backup on a host that has kept its images and volumes.
func TestStackOutlivesItsCluster(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", restoredFile)
	p.write("key.txt", "sesame")
	p.run(h, 0, "VERSION=1 minictl deploy && minictl env set VERSION=2 && minictl deploy && minictl compose exec db sh -c 'echo row >/data/rows'")
	wantMatch(t, "a file of an ended task", p.run(h, 0, "minictl compose cp report:/tmp/seen . && cat seen"), `sesame$`)

	backup := filepath.Join(p.dir, "cluster.age")
	if _, said, code := phrase(t, h, "correct horse", "cluster", "backup", backup); code != 0 {
		t.Fatal(said)
	}
	h.Halt()
	if err := os.RemoveAll(filepath.Join(h.Dir(), "data", "cluster")); err != nil {
		t.Fatal(err)
	}
	h.Boot()
	h.RestartDaemon()
	if _, said, code := phrase(t, h, "correct horse", "cluster", "restore", backup); code != 0 {
		t.Fatal(said)
	}

	serviceSays(l, h, "2\nrow\n", "shop_db", "cat /version /data/rows && rm -f /data/ticked")
	serviceSays(l, h, "/data/ticked\n", "shop_db", "ls /data/ticked")
	wantMatch(t, "the same files", p.run(h, 0, "minictl deploy"), `no changes`)
	h.MustMinictl("stack", "rollback", "shop")
	serviceSays(l, h, "1\nrow\n", "shop_db", "cat /version /data/rows")

	// Docker's client knows nothing of releases, and leaves the volume.
	h.MustDocker("stack", "rm", "--detach=false", "shop")
	p.run(h, 0, "minictl deploy")
	serviceSays(l, h, "2\nrow\n", "shop_db", "cat /version /data/rows")
}
