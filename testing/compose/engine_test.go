package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
)

// apiVersion is the newest that the Docker under comparison serves.
const apiVersion = "/v1.45"

// engine is Docker on one host, or a cluster of minictl. Each has its own lab, so that the addresses are the same in both.
type engine struct {
	name    string
	host    *lab.Host   // where the commands are typed
	others  []*lab.Host // the cluster's further hosts
	visitor *lab.Host   // another machine, which has the backend and visits the published ports
	socket  string

	docker, compose, up []string // command lines

	start      func() error
	stopDaemon func() error
	shutDown   func() error // as the system does before a reboot
}

// undumped keeps a lab from dumping its hosts after a failure, which would bury the differences.
type undumped struct{ *testing.T }

func (undumped) Failed() bool { return false }

// logDir gets the daemons' logs after a failure.
const logDir = "../../bin/compose-logs"

// newEngine makes the machines, and puts the project into the host's directory.
func newEngine(t *testing.T, name, socket string, hosts int) *engine {
	l := lab.New(undumped{t})
	e := &engine{name: name, host: l.Host("host1"), visitor: l.Client("visitor"), socket: socket}
	for i := 2; i <= hosts; i++ {
		e.others = append(e.others, l.Host("host"+strconv.Itoa(i)))
	}
	t.Cleanup(func() {
		if t.Failed() {
			e.keepLogs(t)
		}
	})

	peerDir, err := dockerd.Trixie.Dir()
	check(t, err)
	e.docker = []string{filepath.Join(peerDir, "usr/bin/docker"), "-H", "unix://" + socket}
	check(t, os.CopyFS(e.projectDir(), os.DirFS("testdata")))
	return e
}

func (e *engine) hosts() []*lab.Host { return append([]*lab.Host{e.host}, e.others...) }

func (e *engine) projectDir() string { return filepath.Join(e.host.Dir(), "shop") }

func (e *engine) keepLogs(t *testing.T) {
	check(t, os.MkdirAll(logDir, 0o755))
	for _, h := range e.hosts() {
		logs, err := filepath.Glob(filepath.Join(h.Dir(), "*.log"))
		check(t, err)

		for _, file := range logs {
			text, err := os.ReadFile(file)
			check(t, err)
			name := strings.Join([]string{filepath.Base(t.Name()), e.name, h.Name(), filepath.Base(file)}, "-")
			check(t, os.WriteFile(filepath.Join(logDir, name), text, 0o644))
		}
	}
}

func startDocker(t *testing.T) *engine {
	plugin, err := lab.Unpacked("cli-plugins/docker-compose")
	check(t, err)

	e := newEngine(t, "Docker", dockerd.Socket, 1)
	e.compose = []string{"env", "DOCKER_HOST=unix://" + e.socket, plugin}
	e.up = slices.Concat(e.compose, []string{"up", "--wait"})

	var daemon *dockerd.Engine
	e.start = func() (err error) {
		daemon, err = dockerd.Trixie.Start(e.host)
		return err
	}
	e.stopDaemon = func() error { return daemon.Stop() }
	e.shutDown = e.stopDaemon

	check(t, e.start())
	return e
}

// startMinictl forms a cluster of managers. What happens to Docker's one machine happens to all of them.
func startMinictl(t *testing.T, hosts int) *engine {
	minictl, err := lab.Binary()
	check(t, err)

	e := newEngine(t, "minictl", lab.Socket, hosts)
	e.compose, e.up = []string{minictl, "compose"}, []string{minictl, "deploy"}

	// The project's host is up whenever the cluster has a quorum. Otherwise the project would fail over, as on Docker it cannot.
	lastFirst := e.hosts()
	slices.Reverse(lastFirst)
	e.start = func() error {
		for _, h := range e.hosts() {
			h.Daemon()
		}
		return e.awaitCluster(t.Context())
	}
	e.stopDaemon = func() error {
		for _, h := range lastFirst {
			h.StopDaemon()
		}
		return nil
	}
	e.shutDown = func() error {
		for _, h := range lastFirst {
			h.MustMinictl("daemon", "--halt")
		}
		return nil
	}

	e.host.Daemon()
	e.host.MustMinictl("cluster", "init", "--advertise-addr", e.host.Addr().String())
	token := strings.TrimSpace(e.host.MustMinictl("cluster", "token", "-q"))
	for _, h := range e.others {
		h.Daemon()
		h.MustMinictl("cluster", "join", "--token", token, e.host.Addr().String())
	}
	check(t, e.awaitCluster(t.Context()))
	return e
}

// awaitCluster waits until several hosts have found each other and a leader.
func (e *engine) awaitCluster(ctx context.Context) error {
	if len(e.others) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()

	return await(ctx, func() bool {
		var nodes []swarm.Node
		err := getJSON(ctx, e, e.host, "/nodes", &nodes)
		isAway := func(n swarm.Node) bool { return n.Status.State != swarm.NodeStateReady }
		leads := func(n swarm.Node) bool { return n.ManagerStatus != nil && n.ManagerStatus.Leader }
		return err == nil && len(nodes) == len(e.hosts()) && !slices.ContainsFunc(nodes, isAway) && slices.ContainsFunc(nodes, leads)
	})
}

// run runs a command in the project's directory.
func (e *engine) run(ctx context.Context, command []string, args ...string) (stdout, stderr string, code int) {
	return e.runOn(ctx, e.host, command, args...)
}

// runOn is run on any host. Only the first has the project's directory.
func (e *engine) runOn(ctx context.Context, h *lab.Host, command []string, args ...string) (stdout, stderr string, code int) {
	if h == e.host {
		command = slices.Concat([]string{"env", "-C", e.projectDir()}, command)
	}
	return h.Run(ctx, slices.Concat(command, args)...)
}

// get returns the answer of the engine's API on one host.
func (e *engine) get(ctx context.Context, h *lab.Host, path string) ([]byte, error) {
	return fetch(ctx, apiVersion+path, func() (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", h.Path(e.socket))
	})
}

func getJSON[T any](ctx context.Context, e *engine, h *lab.Host, path string, into *T) error {
	answer, err := e.get(ctx, h, path)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, into)
}

// visit requests a path from a published port: from outside, unless the port is open only on one address of the host.
func (e *engine) visit(ctx context.Context, published, path string) ([]byte, error) {
	return fetch(ctx, path, func() (net.Conn, error) {
		if published[0] == ':' {
			return e.visitor.Dial(ctx, "tcp", e.host.Addr().String()+published)
		}
		return e.host.Dial(ctx, "tcp", published)
	})
}

func fetch(ctx context.Context, path string, dial func() (net.Conn, error)) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://host1"+path, nil)
	if err != nil {
		return nil, err
	}

	transport := &http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return dial() },
		DisableKeepAlives: true,
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s: %s", path, resp.Status, answer)
	}
	return answer, err
}
