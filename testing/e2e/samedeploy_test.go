package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const quickService = "init: true, restart: always, deploy: {update_config: {monitor: 1ms}}"

// TestDeployFromCI deploys a project to a cloud's host, and then from another user's checkout.
func TestDeployFromCI(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	h := lab.New(t).CloudHost("cloud1")
	h.Daemon()
	loadImages(t, h)
	public := h.PublicAddr().String()
	h.MustMinictl("cluster", "init", "--advertise-addr", public)

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
name: shop
services:
  app: {build: ., user: "1000", secrets: [key], `+quickService+`,
    volumes: [{type: bind, source: ./conf, target: /conf, read_only: true, x-mount: copy}]}
  db: {image: busybox, command: httpd -f -p 5432, ports: ["5432:5432", "127.0.0.1:6379:6379"], secrets: [key], `+quickService+`}
secrets: {key: {file: key}}
`)
	p.write("Dockerfile", "FROM busybox\nARG VERSION=dev\nENV VERSION=$VERSION\nCOPY src /src\nCMD [\"sleep\", \"1d\"]\n")
	p.write("src/code", "code ")
	p.write("conf/a", "conf ")
	p.write("key", "tulip ")
	wantApp := func(want string) {
		t.Helper()
		got := h.MustMinictl("service", "exec", "shop_app", "sh", "-c", "cat /src/code /conf/* /run/secrets/key && echo $VERSION")
		wantMatch(t, "the replica", got, "^"+want+"\n$")
	}

	wantMatch(t, "another platform", p.run(h, 1, "DOCKER_DEFAULT_PLATFORM=linux/s390x minictl deploy"), `(?m)^minictl: .*\n +unset DOCKER_DEFAULT_PLATFORM`)
	out := p.run(h, 0, "chown -R 1000:1000 . && chmod 600 key && minictl deploy")
	wantMatch(t, "the plan", out, `open +port 5432 of shop_db on every host, to private addresses only`)
	if strings.Contains(out, "port 6379") {
		t.Errorf("a port on the loopback is said to be open:\n%s", out)
	}

	p.run(h, 0, "cp -r . ../ci && chown -R 1001:121 ../ci && chmod -R go= ../ci")
	inCI := func(line string) string { return p.run(h, 0, "cd ../ci && umask 077 && "+line) }
	wantMatch(t, "from CI", inCI("minictl deploy"), `^Target: .*\n(  .*\n)*Plan for shop: no changes`)
	wantMatch(t, "a build in CI", inCI("minictl deploy --build"), `Plan for shop: no changes`)

	inCI("printf 'new ' > conf/b && printf 'rose ' > key")
	inCI("minictl compose build --build-arg VERSION=1.2.3 && minictl compose up -d")
	wantApp("code conf new rose 1.2.3")
	wantMatch(t, "once more", inCI("minictl deploy"), `Plan for shop: no changes`)
	inCI("minictl compose build && minictl deploy")
	wantApp("code conf new rose dev")
	inCI("minictl stack rollback shop")
	wantApp("code conf new rose 1.2.3")
	wantMatch(t, "an edit", inCI("printf 'edit ' > src/code && ! minictl deploy"), `would lack the --build-arg`)
	inCI("minictl deploy --build")
	wantApp("edit conf new rose dev")

	const secretNames = "minictl secret ls --format '{{.Name}}'"
	before := inCI(secretNames)
	inCI("minictl compose down && minictl compose up -d db")
	if after := inCI(secretNames); strings.Contains(before, after) {
		t.Errorf("the name %s follows from the secret's content", after)
	}
}

// editedProject has a folder and a file without :ro, in volumes on host2.
type editedProject struct {
	*appFolder
	manager, worker *lab.Host
}

func newEditedProject(t *testing.T, l *lab.Lab, services string) editedProject {
	t.Helper()
	p := editedProject{appFolder: newAppFolder(t, "shop"), manager: start(t, l, "host1"), worker: start(t, l, "host2")}
	p.manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, p.manager, p.worker)

	// Once /armed exists, web writes to the folder as it is stopped.
	p.write("compose.yaml", `
services:
  web: {image: busybox, volumes: ["./conf:/conf", "./one:/one"], `+quickService+`,
    command: [sh, -c, "cat /conf/* /one > /read; trap '[ -e /armed ] && printf own > /conf/a; exit 0' TERM; sleep 1d & wait"],
    healthcheck: {test: test -s /read, interval: 100ms, start_period: 1m, start_interval: 100ms}}
`+services)
	p.write("conf/a", "a1")
	p.write("one", ".")
	p.minictl(0, "deploy --home host2")
	return p
}

func (p editedProject) minictl(code int, args string) string {
	p.t.Helper()
	return p.run(p.manager, code, "minictl "+args)
}

// wantFiles checks what web has read at its start, and what it has now.
func (p editedProject) wantFiles(want string) {
	p.t.Helper()
	if got := p.minictl(0, "service exec shop_web sh -c 'cat /read /conf/* /one'"); got != want+want {
		p.t.Fatalf("web has %q, want %q twice", got, want)
	}
}

func TestEditsArriveUntilAContainerWrites(t *testing.T) {
	t.Parallel()
	p := newEditedProject(t, lab.New(t), `  peer: {image: busybox, command: sleep 1d, volumes: ["./conf:/conf"], `+quickService+`}`)

	p.write("conf/a", "a2")
	p.write("conf/b", "b2")
	p.write("one", "!")
	wantMatch(t, "an edit", p.minictl(0, "deploy"), `~ files in volume shop_conf-(?s:.*)shop is deployed\.\n`)
	p.wantFiles("a2b2!")
	wantMatch(t, "no edit", p.minictl(0, "deploy"), `^Target: .*\n(  .*\n)*Plan for shop: no changes\nshop is up to date`)
	p.minictl(0, "stack rollback shop")
	p.wantFiles("a1.")

	p.minictl(0, "service exec shop_peer sh -c 'printf own > /conf/a'")
	wantMatch(t, "after a write", p.minictl(1, "deploy"), `\./conf/b do not arrive, because a container has written`)
	wantMatch(t, "a rollback after a write", p.minictl(1, "stack rollback --to 2 shop"), `(?s)keeps its files.*--confirm shop`)
	wantMatch(t, "a confirmed rollback", p.minictl(0, "stack rollback --to 2 --confirm shop shop"),
		`WARNING: volume shop_conf-.* keeps its files, because a container has written`)
	p.wantFiles("own!")
}

func TestFailedMigrationTakesItsEditsBack(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	p := newEditedProject(t, lab.New(t), `  migrate: {image: busybox, command: grep a1 /conf/a, volumes: ["./conf:/conf"]}`)
	p.write("compose.override.yaml", "services: {web: {depends_on: {migrate: {condition: service_completed_successfully}}}}")
	p.minictl(0, "deploy")

	p.write("conf/a", "broken")
	wantMatch(t, "the deploy", p.minictl(1, "deploy"), `rolled back`)
	p.wantFiles("a1.")
}

func TestEditsFollowTheirVolume(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	p := newEditedProject(t, l, "")
	volume := strings.TrimSpace(p.worker.MustMinictl("volume", "ls", "-q", "--filter", "name=shop_conf"))
	edit := func(text string) string {
		p.write("conf/a", text)
		return p.minictl(0, "deploy")
	}

	edit("a2")
	p.minictl(0, "volume copy "+volume+" host1")
	edit("a3")
	const replaceFiles = "deploy --switch-storage=web:/conf"
	wantMatch(t, "the restore", p.minictl(0, "volume restore --force "+volume), "minictl "+replaceFiles)
	wantMatch(t, "a deploy after it", p.minictl(0, "deploy"), `no changes(?s:.*)keeps its restored files`)
	p.wantFiles("a2.")
	p.minictl(0, replaceFiles)
	p.wantFiles("a3.")
	wantMatch(t, "the next deploy", p.minictl(0, "deploy"), `shop is up to date`)

	volumes := strings.Fields(p.worker.MustMinictl("volume", "ls", "-q"))
	p.minictl(0, "volume move "+strings.Join(volumes, " ")+" host1")
	edit("a4")
	p.wantFiles("a4.")
	p.minictl(0, "stack rollback --to 2 shop")
	p.wantFiles("a2.")
	wantMatch(t, "the first files", p.minictl(1, "stack rollback --to 1 shop"), `has not got its first files back`)
	edit("a1")
	p.wantFiles("a1.")

	p.minictl(0, "service exec shop_web touch /armed")
	p.write("conf/a", "a5")
	wantMatch(t, "a write during the deploy", p.minictl(1, "deploy"), `volume shop_conf-.* has written`)
	p.wantFiles("own.")
}
