package e2e

import (
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
)

// dailyFile has a database on the worker that listens only on its loopback, serves the password that it was started with, and exits
// with a bad one.
const dailyFile = `
services:
  db:
    image: busybox
    command: sh -c 'grep -qv bad /run/secrets/pw && cp /run/secrets/pw /data/pw && exec httpd -f -p 127.0.0.1:80 -h /data'
    init: true
    restart: always
    hostname: db
    depends_on: {migrate: {condition: service_completed_successfully}}
    environment: {COLOUR: red}
    secrets: [pw]
    volumes: ["data:/data"]
    healthcheck: {test: wget -qO- 127.0.0.1/pw, interval: 1h, start_period: 10m, start_interval: 100ms}
    deploy:
      placement: {constraints: [node.role==worker]}
      update_config: {monitor: 100ms}
      rollback_config: {monitor: 100ms}
  migrate:
    image: busybox
    command: sh -c 'echo migrated >> /data/log'
    secrets: [pw]
    volumes: ["data:/data"]
  tools:
    build: .
    profiles: [tools]
    init: true
    depends_on: [db]
    secrets: [key]
    volumes: ["data:/data:ro"]
secrets:
  pw: {external: true}
  key: {file: key.txt}
volumes:
  data:
`

// daily is that application, and a laptop that reaches its manager by ssh.
type daily struct {
	*appFolder
	l                       *lab.Lab
	manager, worker, laptop *lab.Host
	minictl                 string
}

// TestDailyWork uses compose run, port-forward and secret update from a laptop.
func TestDailyWork(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	d := daily{appFolder: newAppFolder(t, "shop"), l: l, manager: start(t, l, "host1"), laptop: l.Client("laptop")}
	d.worker = start(t, l, "host2", "--metrics-addr", "127.0.0.1:9323")
	d.manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, d.manager, d.worker)
	d.minictl = "env PATH=" + sshd.Start(t, l, d.manager, "2222") + `:"$PATH" minictl --config ` + t.TempDir() +
		" -H ssh://root@" + d.manager.Addr().String() + ":2222"

	d.write("compose.yaml", dailyFile)
	d.write("Dockerfile", "FROM busybox\nRUN echo tool > /built\n")
	d.write("key.txt", "key\n")
	d.expect(0, "echo one | M secret create pw -", "")
	d.expect(0, "M compose run --rm tools cat /data/log 2>/dev/null", `^migrated\n$`) // which deploys what it depends on
	d.expect(0, "M deploy", "shop is (deployed|up to date)")
	d.manager.MustMinictl("volume", "create", "shop_data") // an empty namesake

	d.runs()
	d.killsRun()
	d.forwardsThroughUpdates()

	d.write("compose.yaml", strings.Replace(dailyFile, "sh -c 'echo migrated >> /data/log'", "'false'\n    environment: {REJECTED: 1}", 1))
	d.expect(1, "M deploy", "rolled back")
	d.expect(1, "M compose run --rm migrate sh -c 'env | grep REJECTED'", "^$")
	d.write("compose.yaml", dailyFile)

	d.expect(0, "M compose stop db && M compose run -d --name late -p 9000:80 tools httpd -f -h /data", "(?s)shop_db +Started.*is on host2")
	awaitListener(t, l, d.worker, "late", 80)
	wantMatch(t, "the port of -p", fetch(t, d.laptop, "http://"+d.worker.Addr().String()+":9000/pw"), "two")
	d.expect(0, "M compose ps -a", `late .* tools .*Up .*host2`)
	d.showsUsage()
	d.expect(0, "M compose down -v --remove-orphans", "Container late on host2 +Removed")
}

// showsUsage has the one-off "late" and the database on the worker take memory and disk space.
func (d daily) showsUsage() {
	d.worker.MustMinictl("exec", "late", "dd", "if=/dev/urandom", "of=/dev/shm/memory", "bs=1M", "count=30")
	d.worker.MustMinictl("exec", "late", "dd", "if=/dev/urandom", "of=/layer", "bs=1M", "count=4")
	d.expect(0, "M compose exec db dd if=/dev/urandom of=/data/volume bs=1024k count=8", "")

	awaitPrinted(d.l, d.manager, "stack ls", `MEMORY +CPU +DISK .*\nshop +\d +[3-6]\d(\.\d+)?MiB +[\d.]+% +12\.\d+MiB `)
	wantMatch(d.t, "the page", fetch(d.t, d.manager, "http://127.0.0.1:7947/"), `data-is="disk">12 MiB<`)
	wantMatch(d.t, "the worker's metrics", fetch(d.t, d.worker, "http://127.0.0.1:9323/metrics"),
		`(?s)stack_disk_bytes\{stack="shop"\} 1\.[23]\d*e\+07.*stack_memory_bytes\{stack="shop"\} [3-7]\.\d*e\+07`)
}

// expect types a line on the laptop, in which M stands for minictl.
func (d daily) expect(code int, line, pattern string) {
	d.t.Helper()
	wantMatch(d.t, line, d.run(d.laptop, code, strings.ReplaceAll(line, "M ", d.minictl+" ")), pattern)
}

func (d daily) background(line string) *lab.Process {
	return d.laptop.Start(d.shell("exec " + d.minictl + " " + line)...)
}

func (d daily) await(p *lab.Process, text string) {
	d.t.Helper()
	d.l.Eventually(deployTime, func() error {
		if !strings.Contains(p.Output(), text) {
			return errf("no %q in %q", text, p.Output())
		}
		return nil
	})
}

func (d daily) runs() {
	d.expect(3, `echo in | M compose run --rm -e SIZE=9 -w /data db sh -c 'cat - log /run/secrets/pw; echo $COLOUR $SIZE; exit 3'`,
		`^in\nmigrated\none\nred 9\n$`)
	d.expect(0, "M compose -p shop run --rm --entrypoint cat migrate /data/log", `^migrated\n$`)
	d.expect(127, "M compose run --rm db nope", "executable file not found")
	d.expect(1, "M compose run --use-aliases db", "--use-aliases is not supported")

	// The image is built on the manager, and the worker has no task with it.
	d.expect(0, "M compose run --rm tools cat /built /run/secrets/key /data/log 2>/dev/null", `^tool\nkey\nmigrated\n$`)
	d.expect(0, "M secret ls --format '{{.Name}}'", `^pw\n$`)

	tty := d.laptop.TTY(d.shell("exec " + d.minictl + " compose run --rm db sh")...)
	tty.Type("tty; nslookup db. | grep -c $(hostname -i | cut -d' ' -f1)$ | sed s/^/own=/; exit 4\n")
	tty.Expect("/dev/pts/", deployTime)
	tty.Expect("own=0", deployTime)
	if code, err := tty.Wait(deployTime); code != 4 {
		d.t.Errorf("the shell's exit code is %d, %v", code, err)
	}
}

func (d daily) killsRun() {
	const line = `compose run --rm db sh -c 'trap "exit 5" TERM; echo "$0 may come"; while :; do sleep 1; done' `
	for signal, want := range map[syscall.Signal]int{syscall.SIGTERM: 5, syscall.SIGKILL: 137} {
		p := d.background(line + signal.String())
		d.await(p, signal.String()+" may come")
		_ = p.Signal(signal)
		if code, err := p.Wait(deployTime); code != want {
			d.t.Errorf("after %v the exit code is %d, %v", signal, code, err)
		}
	}

	d.l.Eventually(deployTime, func() error {
		left := d.worker.MustMinictl("ps", "-aq", "--filter", "label=com.docker.compose.oneoff=True") +
			d.worker.MustRun("ls", "/run/minictl/oneoffs")
		if left != "" {
			return errf("one-offs have left %s", left)
		}
		return nil
	})
}

func (d daily) forwardsThroughUpdates() {
	p := d.background("port-forward shop_db 8000:80 8001:81")
	d.await(p, "127.0.0.1:8001 -> 81")
	d.expect(1, "M port-forward shop_db 8000:80", "127.0.0.1:8000 is in use")
	d.expect(1, "M port-forward nope 80", "(?s)service nope not found.*No such container")

	var many sync.WaitGroup
	for range 20 {
		many.Go(func() { d.serves("one") })
	}
	many.Wait()

	_, _ = d.get("8001")
	d.await(p, "nothing listens on port 81")

	d.expect(1, "echo two | M secret create pw -", "minictl secret update pw")
	d.expect(0, "echo two | M secret update pw -", "pw is updated")
	d.serves("two")
	d.expect(0, "M deploy", "shop is up to date")

	d.expect(1, "echo bad | M secret update pw -", "(?s)A replica of shop_db failed on host2.*have the old content again")
	d.serves("two")
	d.expect(0, "M compose run --rm migrate cat /run/secrets/pw /data/log", `^two\nmigrated\n$`)
}

// get asks for the password through a port of the laptop, and closes its half of the connection first.
func (d daily) get(port string) (string, error) {
	conn, err := d.laptop.Dial(d.t.Context(), "tcp", "127.0.0.1:"+port)
	if err != nil {
		return "", err
	}
	defer conn.Close()

	_, _ = io.WriteString(conn, "GET /pw HTTP/1.0\r\n\r\n")
	_ = conn.(*net.TCPConn).CloseWrite()
	answer, err := io.ReadAll(conn)
	return string(answer), err
}

func (d daily) serves(password string) {
	if answer, err := d.get("8000"); err != nil || !strings.HasSuffix(answer, "\r\n\r\n"+password+"\n") {
		d.t.Errorf("the forwarded port answers %q, %v; want %s", answer, err, password)
	}
}
