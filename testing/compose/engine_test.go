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
	"testing"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
)

// apiVersion is the newest that the Docker under comparison serves.
const apiVersion = "/v1.45"

// engine is Docker or minictl on one host. Each has its own lab, so that the addresses are the same in both.
type engine struct {
	name    string
	host    *lab.Host
	visitor *lab.Host // another machine, which has the backend and visits the published ports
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
func newEngine(t *testing.T, name, socket string) *engine {
	l := lab.New(undumped{t})
	e := &engine{name: name, host: l.Host("host1"), visitor: l.Client("visitor"), socket: socket}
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

func (e *engine) projectDir() string { return filepath.Join(e.host.Dir(), "shop") }

func (e *engine) keepLogs(t *testing.T) {
	check(t, os.MkdirAll(logDir, 0o755))
	logs, err := filepath.Glob(filepath.Join(e.host.Dir(), "*.log"))
	check(t, err)

	for _, file := range logs {
		text, err := os.ReadFile(file)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(logDir, filepath.Base(t.Name())+"-"+e.name+"-"+filepath.Base(file)), text, 0o644))
	}
}

func startDocker(t *testing.T) *engine {
	plugin, err := lab.Unpacked("cli-plugins/docker-compose")
	check(t, err)

	e := newEngine(t, "Docker", dockerd.Socket)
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

func startMinictl(t *testing.T) *engine {
	minictl, err := lab.Binary()
	check(t, err)

	e := newEngine(t, "minictl", lab.Socket)
	e.compose, e.up = []string{minictl, "compose"}, []string{minictl, "deploy"}

	e.start = func() error {
		e.host.Daemon()
		return nil
	}
	e.stopDaemon = func() error {
		e.host.StopDaemon()
		return nil
	}
	e.shutDown = func() error {
		e.host.MustMinictl("daemon", "--halt")
		return nil
	}

	check(t, e.start())
	e.host.MustMinictl("cluster", "init", "--advertise-addr", e.host.Addr().String())
	return e
}

// run runs a command in the project's directory.
func (e *engine) run(ctx context.Context, command []string, args ...string) (stdout, stderr string, code int) {
	return e.host.Run(ctx, slices.Concat([]string{"env", "-C", e.projectDir()}, command, args)...)
}

// get returns the answer of the engine's API.
func (e *engine) get(ctx context.Context, path string) ([]byte, error) {
	return fetch(ctx, apiVersion+path, func() (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", e.host.Path(e.socket))
	})
}

func getJSON[T any](ctx context.Context, e *engine, path string, into *T) error {
	answer, err := e.get(ctx, path)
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
