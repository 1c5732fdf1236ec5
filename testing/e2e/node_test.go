package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestEveryHostFromOnePrompt works on a worker's containers from its manager.
func TestEveryHostFromOnePrompt(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	p := &prompt{t: t, l: l, program: program, worker: start(t, l, "host2")}
	p.manager = start(t, l, "host1", "-H", "unix://"+lab.Socket, "-H", "tcp://127.0.0.1:2375")
	p.manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, p.manager, p.worker)
	p.awaitWorker()

	p.containers()
	p.streams()
	p.terminal()
	p.otherClients()
	p.serviceExec()
	p.refusals()
	p.faults()
}

// prompt holds the steps of TestEveryHostFromOnePrompt. Each builds on those before it.
type prompt struct {
	t               *testing.T
	l               *lab.Lab
	program         string
	manager, worker *lab.Host
}

func onHost2(args ...string) []string { return append([]string{"--node", "host2"}, args...) }

func (p *prompt) awaitWorker() {
	p.t.Helper()
	awaitPrinted(p.l, p.manager, "--node host2 info -f {{.Name}}", "host2")
}

// run runs a command line on the manager, and checks its output and exit code.
func (p *prompt) run(input, want string, code int, line ...string) {
	p.t.Helper()
	if out, errOut, got := p.manager.RunInput(p.t.Context(), input, line...); out != want || got != code {
		p.t.Errorf("%v: code %d, want %d: %.200q %s", line, got, code, out, errOut)
	}
}

func (p *prompt) containers() {
	t, m := p.t, p.manager
	m.MustMinictl(onHost2("run", "-d", "--name", "box", "--hostname", "far", "busybox", "sh", "-c", "echo up; exec sleep 1d")...)

	m.MustMinictl("create", "--name", "twin", "busybox")
	m.MustMinictl(onHost2("create", "--name", "twin", "busybox")...)
	m.MustMinictl(onHost2("rm", "-f", "twin")...)
	wantMatch(t, "the manager's containers", m.MustMinictl("ps", "-a", "--format", "{{.Names}}"), `^twin\n$`)
	wantMatch(t, "the worker's", p.worker.MustMinictl("ps", "-a", "--format", "{{.Names}}"), `^box\n$`)

	p.l.Eventually(soon, func() error {
		_, errOut, _ := m.Minictl("exec", "box", "sh", "-c", "echo $HOME")
		if !strings.HasSuffix(errOut, "No such container: box (it is on host2): run `minictl --node host2 exec box sh -c 'echo $HOME'`\n") {
			return errf("the error is %s", errOut)
		}
		return nil
	})

	id := strings.TrimSpace(p.worker.MustMinictl("info", "-f", "{{.Swarm.NodeID}}"))
	p.run("", "far\n", 7, p.program, "--node", id, "exec", "-e", "KEY=hush", "box", "sh", "-c", "hostname; exit 7")
	p.run("", "", 9, p.program, "run", "--node", "host2", "--rm", "busybox", "sh", "-c", "exit 9")
	fails(t, m, 127, `executable file not found`, onHost2("run", "--rm", "busybox", "nothing")...)

	log := p.worker.Running().Output()
	wantMatch(t, "the worker's log", log, `msg="remote request" .*node=host1 user="uid 0" method=DELETE path=/v[\d.]+/containers/twin\n`)
	if strings.Contains(log, "hush") {
		t.Error("the worker's log has a variable's value")
	}
}

func (p *prompt) streams() {
	m, bulk := p.manager, strings.Repeat("0123456789abcde\n", 200_000)

	// sort writes nothing before its input has ended.
	p.run("b\na\n", "a\nb\n", 0, p.program, "--node", "host2", "exec", "-i", "box", "sort")
	p.run(bulk, bulk, 0, p.program, "--node", "host2", "run", "-i", "--rm", "busybox", "cat")

	if err := os.WriteFile(m.Path("/run/there"), []byte(bulk), 0o600); err != nil {
		p.t.Fatal(err)
	}
	m.MustMinictl(onHost2("cp", "/run/there", "box:/file")...)
	m.MustMinictl(onHost2("cp", "box:/file", "/run/back")...)
	if got, err := os.ReadFile(m.Path("/run/back")); string(got) != bulk {
		p.t.Errorf("cp there and back: %d of %d bytes, %v", len(got), len(bulk), err)
	}
}

func (p *prompt) terminal() {
	tty := p.manager.MinictlTTY(onHost2("exec", "-it", "box", "sh")...)
	tty.Expect("# ", patient)

	resize(tty, "minictl", 30, 100)

	tty.Type("exit 5\r")
	ends(p.t, "exec -it", tty, 5)
}

func (p *prompt) otherClients() {
	p.run("b\na\n", "a\nb\n", 0, p.program, "-H", "tcp://127.0.0.1:2375", "--node", "host2", "exec", "-i", "box", "sort")

	// This ssh stands for a key with a forced command.
	bin := p.t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "script"), []byte("#!/bin/sh\nexec "+p.program+" --node host2 system dial-stdio\n"), 0o600); err != nil {
		p.t.Fatal(err)
	}
	p.manager.MustRun("install", filepath.Join(bin, "script"), filepath.Join(bin, "ssh")) // a file that this process wrote may be busy

	p.run("b\na\n", "a\nb\n", 4, "env", "PATH="+bin+":"+os.Getenv("PATH"),
		"docker", "--config", bin, "-H", "ssh://host1", "exec", "-i", "box", "sh", "-c", "sort; exit 4")
}

func (p *prompt) serviceExec() {
	p.manager.MustMinictl("service", "create", "-q", "--name", "web", "--replicas", "2", "--replicas-max-per-node", "1", "--init",
		"--update-monitor", "1s", "--hostname", "{{.Node.Hostname}}-{{.Task.Slot}}", "busybox", "sleep", "1d")

	for _, line := range lines(p.manager.MustMinictl("service", "ps", "-f", "desired-state=running", "--format", "{{.Name}} {{.Node}}", "web")) {
		replica, node, _ := strings.Cut(line, " ")
		want := node + strings.Replace(replica, "web.", "-", 1) + "\n"

		p.run("", want, 0, p.program, "service", "exec", replica, "hostname")
		p.run("", want, 0, p.program, "service", "--node", node, "exec", "web", "hostname") // by way of the daemon's program
	}

	p.run("in", "in b /tmp 7\n", 3, p.program, "service", "exec", "-i", "-e", "A=b", "-w", "/tmp", "-u", "7", "web",
		"sh", "-c", "echo $(cat) $A $PWD $(id -u); exit 3")
	p.run("", "web\n", 0, p.program, "--node", "self", "service", "ls", "--format", "{{.Name}}")

	fails(p.t, p.manager, 1, `replica web\.3 is not running`, "service", "exec", "web.3", "true")
	fails(p.t, p.manager, 1, `service shop not found`, "service", "exec", "shop", "true")
}

func (p *prompt) refusals() {
	t, m := p.t, p.manager
	fails(t, p.worker, 1, notAManager, "--node", "host1", "rm", "-f", "twin")
	fails(t, p.worker, 1, notAManager, "service", "exec", "web", "true")

	fails(t, m, 1, notAManager, onHost2("service", "ls")...)
	fails(t, m, 1, `node host9 not found`, "--node", "host9", "rm", "-f", "twin")
	fails(t, m, 1, "run it on the host itself, as with `minictl -H ssh://.*`minictl node rm --force`", onHost2("cluster", "leave")...)
	fails(t, m, 1, `--node in front of daemon`, onHost2("daemon")...)
	m.MustMinictl("rm", "twin")
}

// faults checks that a command whose connection breaks says so, and that the next one works once the host is back.
func (p *prompt) faults() {
	t, m := p.t, p.manager
	const lost = `minictl: lost the connection to node host2: `

	logs := m.MinictlTTY(onHost2("logs", "-f", "box")...)
	logs.Expect("up", patient)
	m.MustMinictl(onHost2("exec", "box", "sh", "-c", "echo later > /proc/1/fd/1")...)
	logs.Expect("later", patient)

	p.worker.KillDaemon()
	ends(t, "logs -f without a daemon", logs, 1)
	wantMatch(t, "logs -f without a daemon", logs.Output(), lost)
	fails(t, m, 1, `node host2`, onHost2("ps")...)

	p.worker.RestartDaemon()
	p.awaitWorker()

	exec := m.MinictlTTY(onHost2("exec", "box", "sh", "-c", "echo started; sleep 1d")...)
	exec.Expect("started", patient)

	p.l.Unplug(p.worker)
	ends(t, "exec without a cable", exec, 125)
	wantMatch(t, "exec without a cable", exec.Output(), lost)
	fails(t, m, 1, `node host2`, onHost2("ps")...)
}
