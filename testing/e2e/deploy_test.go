package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/page"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

// deployTime bounds one deploy on a starved machine.
const deployTime = 5 * time.Minute

// appFolder is a folder with a compose file, and a shell in it.
type appFolder struct {
	t   *testing.T
	dir string
	bin string // the first folder of the shell's PATH

	edit *strings.Replacer // makes a page fit the lab, before follow reads it
}

func newAppFolder(t *testing.T, name string) *appFolder {
	t.Helper()
	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	p := &appFolder{t: t, dir: filepath.Join(t.TempDir(), name), bin: t.TempDir(), edit: strings.NewReplacer()}
	if err := os.Symlink(program, filepath.Join(p.bin, "minictl")); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *appFolder) write(name, content string) {
	p.t.Helper()
	file := filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

func (p *appFolder) shell(line string) []string {
	return []string{"sh", "-c", `PATH="$1:$PATH" && cd "$0" && exec 2>&1 && ` + line, p.dir, p.bin}
}

// run types a line on a host, and fails unless it exits with code.
func (p *appFolder) run(h *lab.Host, code int, line string) string {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), deployTime)
	defer cancel()

	out, _, got := h.Run(ctx, p.shell(line)...)
	if got != code {
		p.t.Fatalf("%s: exit code %d, want %d:\n%s", line, got, code, out)
	}
	return out
}

// TestDeployManual runs docs/deploy.md as it is written.
func TestDeployManual(t *testing.T) {
	t.Parallel()
	h1, h2 := pair(t, lab.New(t))
	p := newAppFolder(t, "shop")
	p.follow("deploy.md", func(line string) string {
		out := p.run(h1, 0, strings.ReplaceAll(line, "host2:", h2.Addr().String()+":")) // the lab's hosts have no names
		if strings.Contains(out, "tulip") {
			t.Errorf("%s shows the password:\n%s", line, out)
		}
		return out
	})

	if left := h2.MustMinictl("config", "ls", "-q"); left != "" {
		t.Errorf("stack rm has left the configs\n%s", left)
	}
}

// follow saves the files of a page of the manual, has its commands for host1 typed, and expects their output.
func (p *appFolder) follow(name string, run func(line string) string) {
	t := p.t
	text, err := os.ReadFile("../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}

	script := page.Parse(p.edit.Replace(string(text)), "host1# ")
	if len(script.Steps) == 0 {
		t.Error("the page has no commands")
	}

	for file, content := range script.Files {
		p.write(file, content)
	}
	for _, step := range script.Steps {
		if err := step.Check(run(step.Line)); err != nil {
			t.Error(err)
		}
	}
}

// TestDeployFromElsewhere deploys over ssh, so that every file has to travel, and repeats and interrupts the command.
func TestDeployFromElsewhere(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	laptop := l.Client("laptop")
	p := newAppFolder(t, "blog")
	remote := "env PATH=" + sshd.Start(t, l, h1, "2222") + `:"$PATH" minictl --config ` + t.TempDir() + " -H ssh://root@" + h1.Addr().String() + ":2222 "

	const file = `
services:
  web:
    image: busybox
    command: httpd -f -p 80 -h /www
    init: true
    restart: always
    ports: ["8080:80"]
    volumes: ["./site:/www:ro"]
    secrets: [key]
    depends_on: {store: {condition: service_healthy}}
    deploy: {update_config: {monitor: 1s, order: start-first}}
  store:
    image: busybox
    command: httpd -f -p 80 -h /data
    init: true
    restart: always
    volumes: ["./data:/data"]
    healthcheck: {test: test -e /data/open, interval: 100ms, start_period: 10m, start_interval: 100ms}
secrets:
  key: {file: key.txt}
`
	p.write("compose.yaml", strings.Replace(file, "secrets: [key]", "networks: [default, safe]", 1)+
		"networks: {default: {name: proxy, external: true}, safe: {driver_opts: {encrypted: ''}}}\n")
	p.write("site/index.html", "first")
	p.write("data/posts", "seed")
	p.write("key.txt", "hunter2")

	out := p.run(laptop, 1, remote+"deploy")
	wantMatch(t, "a missing network", out, `nothing was changed:\n  network proxy is external, and does not exist`)
	wantMatch(t, "no encryption", out, `the cluster is not encrypted, as network blog_safe must be`)

	p.write("compose.yaml", file)
	wantMatch(t, "a dry run", p.run(laptop, 0, remote+"deploy --dry-run"), `create +volume blog_\S+ from \S*data\n(?s:.*)create +service blog_web`)
	if made := h1.MustMinictl("config", "ls", "-q") + h1.MustMinictl("service", "ls", "-q") + h1.MustMinictl("volume", "ls", "-q"); made != "" {
		t.Fatalf("a refusal and a dry run have made\n%s", made)
	}

	// The store stays unhealthy, so the first deploy is still there when the second comes.
	says := func(proc *lab.Process, text string) {
		t.Helper()
		l.Eventually(deployTime, func() error {
			if !strings.Contains(proc.Output(), text) {
				return errf("no %q in\n%s", text, proc.Output())
			}
			return nil
		})
	}
	first := laptop.Start(p.shell("exec " + remote + "deploy")...)
	says(first, "blog_web: waits for blog_store")
	second := laptop.Start(p.shell("exec " + remote + "deploy")...)
	says(second, "Waiting for the deploy of blog by ")

	if err := first.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	says(first, "Interrupted")
	says(second, "keep     service blog_store")
	if names := h1.MustMinictl("service", "ls", "--format", "{{.Name}}"); names != "blog_store\n" {
		t.Errorf("before the store is healthy, the services are\n%s", names)
	}

	l.Eventually(deployTime, func() error {
		for _, h := range []*lab.Host{h1, h2} {
			id := strings.TrimSpace(h.MustMinictl("ps", "-q", "--filter", "name=blog_store"))
			if _, _, code := h.Minictl("exec", id, "sh", "-c", "echo written >> /data/posts && touch /data/open"); id != "" && code == 0 {
				return nil
			}
		}
		return errf("the store has not started")
	})
	if code, err := second.Wait(deployTime); code != 0 || err != nil {
		t.Fatalf("the second deploy: %d, %v:\n%s", code, err, second.Output())
	}

	serves := func(page, key string) {
		t.Helper()
		if got := fetch(t, laptop, "http://"+h2.Addr().String()+":8080/"); got != page {
			t.Errorf("the page is %q, want %q", got, page)
		}
		if got := h1.MustMinictl("service", "exec", "blog_web", "cat", "/run/secrets/key"); got != key {
			t.Errorf("the secret is %q, want %q", got, key)
		}
		if got := h1.MustMinictl("service", "exec", "blog_web", "wget", "-qO-", "store/posts"); got != "seedwritten\n" {
			t.Errorf("the data is %q", got)
		}
	}
	serves("first", "hunter2")

	tasks := func(service string) []string {
		return slices.Sorted(slices.Values(lines(h1.MustMinictl("service", "ps", "-q", service))))
	}
	store, web := tasks("blog_store"), tasks("blog_web")
	wantMatch(t, "no change", p.run(laptop, 0, remote+"deploy"), `^Target: .*\n(  .*\n)*Plan for blog: no changes\n`) // and no pull
	wantMatch(t, "no change, on another host", p.run(h2, 0, "minictl deploy"), `no changes\n(?s:.*)blog is up to date`)
	if now := tasks("blog_web"); !slices.Equal(now, web) {
		t.Errorf("a deploy without changes has replaced the tasks %v by %v", web, now)
	}

	p.write("site/index.html", "second")
	p.write("data/posts", "not again")
	p.write("key.txt", "hunter3")
	wantMatch(t, "an edit of data", p.run(laptop, 1, remote+"deploy"), `\./data/posts do not arrive.*x-mount: data`)
	serves("first", "hunter2")
	p.write("data/posts", "seed")
	out = p.run(laptop, 0, remote+"deploy")
	wantMatch(t, "changed files", out, `update +service blog_web\n +~ file /www\n +~ secret \S*key\n`)
	if strings.Contains(out, "hunter") {
		t.Errorf("the plan shows a secret:\n%s", out)
	}
	serves("second", "hunter3")

	p.write("compose.yaml", strings.Replace(file, "  web:", "  site:", 1))
	wantMatch(t, "a renamed service", p.run(laptop, 1, remote+"deploy"), `port 8080/tcp of blog_site is still published by blog_web: add --prune`)
	wantMatch(t, "--prune", p.run(laptop, 0, remote+"deploy --prune"), `blog_web: removed\n(?s:.*)blog_site: running`)

	p.run(h2, 0, "minictl stack rollback blog")
	serves("second", "hunter3")
	if names := h1.MustMinictl("service", "ls", "--format", "{{.Name}}"); names != "blog_store\nblog_web\n" {
		t.Errorf("after the rollback, the services are\n%s", names)
	}
	if now := tasks("blog_store"); !slices.Equal(now, store) {
		t.Errorf("the store's tasks were %v, and are %v", store, now)
	}
	if n := len(lines(h1.MustMinictl("secret", "ls", "-q"))); n != 2 {
		t.Errorf("%d secrets are left, and the kept releases have two", n)
	}

	// The port passes to a service that the present one must wait for.
	p.write("compose.yaml", strings.NewReplacer(`    ports: ["8080:80"]`, "", "  store:\n", "  store:\n    ports: [\"8080:80\"]\n").Replace(file))
	wantMatch(t, "a port that moves", p.run(laptop, 0, remote+"deploy"), `port 8080/tcp is closed before all else`)
	if got := fetch(t, laptop, "http://"+h2.Addr().String()+":8080/posts"); got != "seedwritten\n" {
		t.Errorf("on the port that has moved, the data is %q", got)
	}

	// After stack rm, a deploy from another place finds the data: in a volume, and in a folder.
	p.write("compose.yaml", "services: {show: {image: busybox, network_mode: none, command: 'grep -q ${WORD} /data/posts', volumes: [./data:/data]}}")
	p.run(h2, 0, "minictl stack rm blog && WORD=written minictl deploy")
	p.write("data/posts", "not again")
	p.run(h2, 0, "WORD=again minictl deploy -p folder --confirm folder && minictl stack rm folder")
	wantMatch(t, "a removed stack", p.run(laptop, 0, "WORD=again "+remote+"deploy -p folder --confirm folder"), `its home is host2, as before`)

	// A service that comes first runs the image that a later one builds, at a home that is not the command's host.
	p.write("Dockerfile", "FROM busybox\nCMD [\"grep\", \"again\", \"/data/posts\"]\n")
	p.write("compose.yaml", `
services:
  check: {image: made, volumes: ["./data:/data", "/etc:/host:ro"], deploy: {mode: replicated-job}}
  maker: {image: "made:latest", build: ., scale: 0}
`)
	home := strings.TrimSpace(h1.MustMinictl("node", "inspect", "-f", "{{.Description.Hostname}}", "self"))
	wantMatch(t, "a shared image", p.run(h2, 0, "minictl deploy -p tools --home "+home), `tools_check: completed`)
}
