package setup

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
	"github.com/minictl/minictl/cmd/internal/cli/protocolguard"
	"github.com/minictl/minictl/cmd/internal/cli/setup/login"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
	"github.com/minictl/minictl/cmd/internal/cli/setup/survey"
	"github.com/minictl/minictl/runtime/wait"
)

//go:embed host.sh
var steps string

const (
	statusLimit = time.Minute // a daemon that takes longer counts as not answering
	pollPause   = time.Second
)

// host is a machine that the client has logged in to.
type host struct {
	plan.Host
	session *login.Session
	docker  *client.Client // of its daemon, as root
	cluster *clusterapi.Client
}

// visit logs in to a host and surveys it. The caller must close it.
func visit(ctx context.Context, c *console.Console, address string) (*host, error) {
	var ask func(string) (string, error)
	if c.In.IsTerminal() {
		ask = func(question string) (string, error) { return c.AskSecret(ctx, c.Err, question) }
	}

	session, err := login.Open(ctx, address, ask)
	if err != nil {
		return nil, err
	}

	h := &host{session: session, Host: plan.Host{Login: address, User: session.User, Reached: session.Reached}}
	if err := errors.Join(h.connect(), h.survey(ctx)); err != nil {
		session.Close()
		return nil, err
	}

	if h.Program == "" {
		return h, nil
	}
	if st, err := h.status(ctx); err == nil {
		h.Status = &st
	}

	if h.Status != nil && !h.Active { // the question may have started it, through minictl.socket, or have waited for its start
		if err := h.survey(ctx); err != nil {
			session.Close()
			return nil, err
		}
	}
	return h, nil
}

func (h *host) close() { h.session.Close() }

// connect makes the clients of the host's daemon. Each connection runs the program that is installed by then. None is kept
// open, because the session runs one command at a time.
func (h *host) connect() (err error) {
	open := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return h.session.Dial(ctx, h.Program, "--host", dial.DefaultHost, "system", "dial-stdio")
	}

	guard := new(protocolguard.Guard)
	opts := append(guard.ClientOpts(func(ctx context.Context) (net.Conn, error) { return open(ctx, "", "") }),
		client.WithHTTPClient(&http.Client{Transport: &http.Transport{DialContext: open, DisableKeepAlives: true}}),
		client.WithHost("http://minictl.invalid"), client.WithDialContext(open))
	h.docker, err = client.New(opts...)
	if err == nil {
		h.cluster = clusterapi.NewSeparate(h.docker, guard)
	}
	return err
}

func (h *host) survey(ctx context.Context) error {
	began := time.Now()
	out, err := h.session.Script(ctx, survey.Script)
	if err != nil {
		return fmt.Errorf("survey the host: %w", err)
	}

	if h.Facts, err = survey.Parse(out); err != nil {
		return err
	}

	// The host has read its clock at some time in between, which may have been long.
	h.Ahead = max(0, time.Until(h.Time)) + min(0, h.Time.Sub(began))
	return nil
}

func (h *host) status(ctx context.Context) (api.ClusterStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	return h.cluster.Status(ctx)
}

// do runs a step of host.sh.
func (h *host) do(ctx context.Context, step ...string) error {
	_, err := h.session.Script(ctx, steps, step...)
	return err
}

// write puts a file on the host, whole or not at all. Only root can read it.
func (h *host) write(ctx context.Context, file string, size int, content io.Reader) error {
	const script = `umask 077 && mkdir -p "$1" && cat >"$2.part" && [ "$(wc -c <"$2.part")" -eq "$3" ] && mv "$2.part" "$2"`
	if _, err := h.session.Upload(ctx, content, size, "sh", "-c", script, "sh", path.Dir(file), file, fmt.Sprint(size)); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}

// send transfers the file of an installation.
func (h *host) send(ctx context.Context, c *console.Console, src *source.Source, i plan.Install) (sum string, err error) {
	content, err := src.Fetch(ctx, i.File)
	if err != nil {
		return "", err
	}

	err = h.write(ctx, path.Join(path.Dir(plan.Previous), "sent"), len(content), c.WithProgress(bytes.NewReader(content)))
	return source.Sum(content), err
}

// awaitInstaller waits until another installation by apt has ended.
func (h *host) awaitInstaller(ctx context.Context) error {
	if h.Package != source.Deb {
		return nil
	}
	return h.do(ctx, "await_apt")
}

// install installs what was sent, and restarts the daemon unless the host must wait for its cluster's switch. The host finishes that
// even if the client is interrupted.
func (h *host) install(ctx context.Context, src *source.Source, i plan.Install, sum string) error {
	h.Program = i.Prefix + "/bin/minictl"
	return h.do(ctx, "install", h.Unit(), i.Method, sum, src.Version, i.Prefix)
}

// log returns the last lines of the daemon's log, as a paragraph to append to an error.
func (h *host) log(ctx context.Context) string {
	out, _ := h.session.Script(ctx, steps, "log", h.Unit()) // the error itself matters more
	if out = strings.TrimSpace(out); out == "" {
		return ""
	}
	return fmt.Sprintf("\nThe end of `journalctl -u %s` there:\n    %s", h.Unit(), strings.ReplaceAll(out, "\n", "\n    "))
}

// await asks until check finds nothing wrong, and otherwise returns what it has found last. One slow check does not use up
// the limit: the last one begins after it.
func await(ctx context.Context, limit time.Duration, check func() error) error {
	for end := time.Now().Add(limit); ; {
		last := time.Now().After(end)
		err := check()
		switch {
		case err == nil:
			return nil
		case !wait.Sleep(ctx, pollPause):
			return context.Cause(ctx)
		case last:
			return fmt.Errorf("after %s, %w", limit, err)
		}
	}
}
