package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

const verbsFile = `
x-server: &server
  command: sh -c 'echo started $$VERSION; exec httpd -f -p 80 -h /tmp'
  init: true
  restart: always
services:
  web:
    <<: *server
    image: busybox
    environment: [VERSION=one]
    ports: ["8080:80"]
    deploy: {replicas: 2, update_config: {monitor: 1s, parallelism: 0}}
    depends_on: {db: {condition: service_started}, migrate: {condition: service_completed_successfully}}
  db:
    <<: *server
    image: busybox
    restart: "no"
    volumes: ["data:/data", "shared:/shared"]
    deploy: {placement: {constraints: [node.hostname==host2]}, update_config: {monitor: 1s}}
  agent:
    <<: *server
    build: {dockerfile_inline: "FROM busybox\nRUN --network=none head -c 8 /dev/urandom > /built"}
    deploy: {mode: global, update_config: {monitor: 1s}}
  migrate:
    image: busybox
    command: sh -c 'test -e /data/broken && echo no such table && exit 3; echo migrated | tee -a /data/log'
    volumes: ["data:/data"]
volumes: {data: {}, shared: {external: true}}
`

// verbWalk is a laptop with a project, a manager, and a worker that has the data.
type verbWalk struct {
	*appFolder
	l                       *lab.Lab
	laptop, manager, worker *lab.Host
	minictl                 string
}

// TestComposeVerbs runs an application from a laptop, in docker compose's words.
func TestComposeVerbs(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	w := &verbWalk{appFolder: newAppFolder(t, "shop"), l: l, manager: start(t, l, "host1"), worker: start(t, l, "host2"), laptop: l.Client("laptop")}
	w.manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, w.manager, w.worker)
	w.minictl = "env PATH=" + sshd.Start(t, l, w.manager, "2222") + `:"$PATH" minictl --config ` + t.TempDir() +
		" -H ssh://root@" + w.manager.Addr().String() + ":2222 "

	w.worker.MustMinictl("volume", "create", "shared")
	w.write("compose.yaml", verbsFile)

	up := w.laptop.Start(w.shell("exec " + w.minictl + "compose up")...)
	w.says(up, "web-1 ", "web-2 ", "agent-host2 ", "| migrated")
	if err := up.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	w.says(up, "shop runs on")

	w.look()
	w.useComposeNames()
	logs := w.laptop.Start(w.shell("exec " + w.minictl + "compose logs -f --tail 0")...)
	w.restart()
	w.stopAndStart()
	w.says(logs, "| started two", "db-1 exited with code")

	w.remove()
	if code, err := logs.Wait(deployTime); code != 0 || err != nil {
		t.Errorf("logs -f after down: %d, %v:\n%s", code, err, logs.Output())
	}
}

// compose types a verb, and expects its output to match.
func (w *verbWalk) compose(code int, line, pattern string) string {
	w.t.Helper()
	out := w.run(w.laptop, code, w.minictl+"compose "+line)
	wantMatch(w.t, line, out, pattern)
	return out
}

func (w *verbWalk) says(proc *lab.Process, texts ...string) {
	w.t.Helper()
	w.l.Eventually(deployTime, func() error {
		for _, text := range texts {
			if !strings.Contains(proc.Output(), text) {
				return errf("no %q in\n%s", text, proc.Output())
			}
		}
		return nil
	})
}

func (w *verbWalk) look() {
	w.compose(0, "ps", `NAME +IMAGE +COMMAND +SERVICE +CREATED +STATUS +PORTS +HOST\n(?s:.*)shop_db.1 +busybox.* db .* Up .* host2\n`+
		`shop_web.1 .*0.0.0.0:8080->80/tcp`)
	w.compose(0, "-p shop ps -a --format json migrate", `"ExitCode":0,.*"Service":"migrate",.*"State":"exited"`)
	w.compose(0, "ls", `shop +running\(5\)`)
	w.compose(0, "logs --index 2 web", `^web-2  \| started one\n$`)
	w.compose(0, "top db", `SERVICE +# +UID(?s:.*)db +1 .*httpd`)
	w.compose(0, "stats --no-stream --format '{{.Name}} {{.PIDs}}' db", `^shop_db\.1\.\w+ [1-9]\d*\n$`) // the start of a health check adds threads
	w.compose(0, "port web 80", `^0.0.0.0:8080\n$`)
	w.compose(0, "images db", `shop_db.1 +busybox +latest +linux/`)
	w.compose(0, "volumes", `local +shop_data +host2\n$`)
	w.compose(0, "wait migrate", `exited with status code 0`)
	w.compose(0, "events --since 1h --until 0s db", `container start \w+ .*host=host2`)

	w.compose(7, "exec -e A=1 -w /data db sh -c 'echo $A $PWD; exit 7'", `^1 /data\n$`)
	byID := w.minictl + "inspect -f '{{.Name}}' $(" + w.minictl + "compose ps -q db)"
	wantMatch(w.t, "a replica on another host", w.run(w.laptop, 0, byID+" && "+w.minictl+"exec shop-db-1 cat /data/log"), `^/shop_db\.1\.\w+\nmigrated\n$`)
	w.compose(0, "cp compose.yaml web:/tmp/copy", `shop_web.2 .*Copied`)
	w.compose(0, "cp --index 2 web:/tmp/copy back && cmp back compose.yaml", `^$`)
	w.compose(0, "pause agent", `Paused`)
	w.compose(0, "ps --status paused --services", `^agent\n$`)
	w.compose(0, "unpause agent", `Unpaused`)
}

// useComposeNames does what cron jobs and tools on a host's socket do.
func (w *verbWalk) useComposeNames() {
	wantMatch(w.t, "docker exec", w.worker.MustDocker("exec", "shop-db-1", "cat", "/.dockerenv", "/data/log"), `^migrated\n$`)
	wantMatch(w.t, "docker ps", w.worker.MustDocker("ps", "-f", "name=shop-db-1", "--format", "{{.Names}}"), `^shop_db\.1\.\w+\n$`)
	wantMatch(w.t, "a global service", w.worker.MustDocker("inspect", "-f", "{{.Name}}", "shop-agent-2"), `^/shop_agent\.`)
	if _, errs, _ := w.manager.Docker("logs", "shop-db-1"); !strings.Contains(errs, "No such container: shop-db-1 (it is on host2)") {
		w.t.Errorf("a replica on another host: %s", errs)
	}

	wantMatch(w.t, "port", w.run(w.laptop, 0, w.minictl+"port shop-web-1"), `^80/tcp -> 0\.0\.0\.0:8080\n`)
	w.compose(0, "ps --format '{{.Ports}}' web", `^(0\.0\.0\.0:8080->80/tcp\n){2}$`)
	wantMatch(w.t, "the tasks' own ports", w.manager.MustMinictl("service", "ps", "--format", "{{.Ports}}", "shop_web"), `^\s*$`)
}

func (w *verbWalk) restart() {
	before := w.compose(0, "ps -q", "")
	w.compose(0, "-p shop restart", `(?s)shop_db  Restarting.*shop_web  Restarting`)
	for _, id := range lines(w.compose(0, "ps -q", `^(\w{64}\n){5}$`)) {
		if !strings.Contains(before, id) {
			w.t.Errorf("a restart has made the new container %s", id)
		}
	}

	w.compose(0, "logs db", `^(db-1  \| started\n){2}$`)
	w.compose(0, "exec web ls /tmp/copy", `^/tmp/copy\n$`)
	w.compose(0, "exec db cat /data/log", `^migrated\n$`)
	w.compose(0, "up -d", `up to date`)
	w.compose(0, "build -q --no-cache", `shop-agent  Built`)
	w.compose(0, "up --wait", `update +service shop_agent`)
	w.compose(0, "up -d", `up to date`)
	w.compose(0, "restart migrate", `shop_migrate  Started`)
	w.compose(0, "scale web=1", `Scaled`)
	w.compose(0, "ps -q web", `^\w{64}\n$`)
}

func (w *verbWalk) stopAndStart() {
	w.compose(0, "-p shop stop", `(?s)shop_web  Stopped.*shop_db  Stopping`)
	w.compose(0, "logs --tail 1 db", `^db-1  \| started\n$`)
	w.compose(1, "exec db true", `db is stopped: minictl compose start db`)
	if status, _, _ := w.manager.Minictl("cluster", "status"); strings.Contains(status, "Service shop_") {
		w.t.Errorf("a stopped service is a problem:\n%s", status)
	}

	w.compose(0, "start web", `shop_web  Started`)
	w.compose(0, "ps --services", `^db\nweb\n$`)
	w.compose(0, "exec db cat /data/log", `^migrated\nmigrated\n$`)

	w.write("compose.yaml", strings.Replace(verbsFile, "=one", "=two", 1))
	w.compose(0, "up -d", `it is stopped, and starts`)
	w.compose(0, "ps --services", `^agent\ndb\nweb\n$`)
	wantMatch(w.t, "service restart", w.run(w.laptop, 0, w.minictl+"service restart shop_agent"), `(?m)^shop_agent$`)
	w.compose(0, "exec db touch /data/broken", `^$`)
	w.compose(1, "restart migrate", `(?s)no such table.*migrate has failed: task: non-zero exit \(3\)`)
	w.compose(0, "kill agent", `shop_agent  Killed`)
	w.compose(0, "ps -a --format '{{.ExitCode}}' agent", `^137\n137\n$`)
}

func (w *verbWalk) remove() {
	w.worker.Halt()
	w.l.Eventually(deployTime, func() error {
		if out := w.manager.MustMinictl("node", "ls"); !strings.Contains(out, "Down") {
			return errf("%s", out)
		}
		return nil
	})
	w.compose(0, "logs db", `node host2 is not available`)
	w.compose(0, "ps db", `host2 is down`)
	w.compose(1, "down -v --rmi local",
		`(?s)shop_web  Removed.*shop_db  Removing.*Network shop_default  Removed.*host2 is down, and keeps shop_data`)

	w.worker.Boot()
	w.worker.Daemon()
	w.l.Eventually(deployTime, func() error {
		if out := w.manager.MustMinictl("node", "ls"); strings.Count(out, "Ready") != 2 {
			return errf("%s", out)
		}
		return nil
	})
	wantMatch(w.t, "stack rm -v", w.run(w.laptop, 0, w.minictl+"stack rm -v shop"), `Volume shop_data on host2  Removed`)
	if left := w.worker.MustMinictl("volume", "ls", "-q") + w.worker.MustMinictl("ps", "-aq"); left != "shared\n" {
		w.t.Errorf("the worker keeps\n%s", left)
	}
}
