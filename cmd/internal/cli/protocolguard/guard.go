// Package protocolguard keeps the client from making changes through the wrong daemon: one that the user may not mean, or one of another
// protocol. The daemons up to 0.4.0 cannot refuse such a client themselves. Reads always pass, so that any cluster can be inspected and
// upgraded.
package protocolguard

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

// DialFunc connects to a daemon.
type DialFunc = func(context.Context) (net.Conn, error)

// Guard checks the requests to one daemon. It learns the daemon's protocol from the responses that a command gets anyway, and asks
// only if a command begins with a change. The zero value is ready, and safe for concurrent use.
type Guard struct {
	// TargetErr, if set before the first request, refuses every change, and every command inside a container.
	TargetErr error

	latest      atomic.Pointer[daemon] // nil before the first response
	lacksQuorum atomic.Bool
}

// daemon is what a response says about its sender.
type daemon struct {
	isMinictl bool
	protocol  int // 0 up to release 0.4.0
}

func (d *daemon) isOtherProtocol() bool { return d.isMinictl && d.protocol != protocol.Number }

func daemonOf(response *http.Response) *daemon {
	number, _ := strconv.Atoi(response.Header.Get(api.ProtocolHeader))
	return &daemon{isMinictl: response.Header.Get("Server") == api.ServerName, protocol: number}
}

type guardKey struct{}

// WithGuard returns a context that carries the guard of the command's daemon.
func WithGuard(ctx context.Context, g *Guard) context.Context {
	return context.WithValue(ctx, guardKey{}, g)
}

// GuardOf returns the guard of WithGuard, or nil.
func GuardOf(ctx context.Context) *Guard {
	g, _ := ctx.Value(guardKey{}).(*Guard)
	return g
}

type uncheckedKey struct{}

// Unchecked returns a context whose requests Admit lets pass whatever the protocol. The caller must call Check before it changes anything.
func Unchecked(ctx context.Context) context.Context {
	return context.WithValue(ctx, uncheckedKey{}, true)
}

type dryRunKey struct{}

// DryRun returns a context whose requests Admit lets pass despite TargetErr. The caller must only ask for plans.
func DryRun(ctx context.Context) context.Context {
	return context.WithValue(ctx, dryRunKey{}, true)
}

// ClientOpts returns the options that put moby's client under the guard.
func (g *Guard) ClientOpts(dial DialFunc) []client.Opt {
	return []client.Opt{
		client.WithHTTPRequestHook(func(r *http.Request) error { return g.Admit(r, dial) }),
		client.WithHTTPResponseHook(g.Observe),
	}
}

// Observe notes what a response says about its sender.
func (g *Guard) Observe(response *http.Response) {
	g.latest.Store(daemonOf(response))
	if hasQuorum, err := strconv.ParseBool(response.Header.Get(api.QuorumHeader)); err == nil {
		g.lacksQuorum.Store(!hasQuorum)
	}
}

// LacksQuorum reports whether the latest answer about the cluster came from a manager without a quorum.
func (g *Guard) LacksQuorum() bool { return g.lacksQuorum.Load() }

// Admit must precede each request. It returns a *MismatchError for a change through a daemon of another protocol, and adds this client's
// protocol to any other change.
func (g *Guard) Admit(r *http.Request, dial DialFunc) error {
	isChange := endpoint.IsChange(r.Method, r.URL.Path)
	isDryRun := r.Context().Value(dryRunKey{}) != nil
	if g.TargetErr != nil && (isChange && !isDryRun || endpoint.ReachesProcess(r.Method, r.URL.Path)) {
		return g.TargetErr
	}
	if !isChange {
		return nil
	}
	r.Header.Set(api.ProtocolHeader, strconv.Itoa(protocol.Number))
	if r.Context().Value(uncheckedKey{}) != nil {
		return nil
	}

	if g.latest.Load() == nil {
		// Unlike /version, a ping starts no program on the host.
		if err := g.get(r.Context(), dial, "/_ping", nil); err != nil {
			return err
		}
	}
	return g.Check(r.Context(), dial)
}

// Check returns a *MismatchError if the latest response came from a daemon of another protocol. Only then does it make a request.
func (g *Guard) Check(ctx context.Context, dial DialFunc) error {
	if latest := g.latest.Load(); latest == nil || !latest.isOtherProtocol() {
		return nil
	}

	var answer struct{ Version string }
	if err := g.get(ctx, dial, "/version", &answer); err != nil {
		return err
	}
	latest := g.latest.Load()
	if !latest.isOtherProtocol() { // the daemon has been upgraded meanwhile
		return nil
	}
	return &MismatchError{DaemonVersion: answer.Version, IsDaemonNewer: latest.protocol > protocol.Number}
}

// get makes a request on a connection of its own, observes the response, and decodes its body into result unless that is nil.
func (g *Guard) get(ctx context.Context, dial DialFunc, path string, result any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+client.DummyHost+path, nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	g.Observe(response)
	if result != nil {
		_ = json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(result) // the body only improves a message
	}
	return nil
}

// MismatchError says that the daemon has another protocol than this client, and what to do about it.
type MismatchError struct {
	DaemonVersion string // "" if unknown
	IsDaemonNewer bool
}

func (e *MismatchError) Error() string {
	theirs := "minictl " + e.DaemonVersion
	if e.DaemonVersion == "" {
		theirs = "the daemon's release"
	}

	text := fmt.Sprintf("this minictl (%s) cannot make changes, because the daemon is of another release: ", version.String())
	if e.IsDaemonNewer {
		return text + "install " + theirs + " on this machine"
	}
	return text + "run `minictl cluster upgrade`, or install " + theirs + " on this machine"
}
