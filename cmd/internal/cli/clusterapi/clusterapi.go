// Package clusterapi is the client for the routes that minictl adds to Docker's API, which moby's client lacks. Package
// api/endpoint declares the routes. The connections come from the dialer of moby's client.
package clusterapi

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/minictl/minictl/cmd/internal/cli/protocolguard"
)

// Dialer is the part of moby's client that connects to the daemon.
type Dialer interface {
	Dialer() func(context.Context) (net.Conn, error)
	DaemonHost() string
}

// Client calls the endpoints of one daemon.
type Client struct {
	http   *http.Client
	dialer Dialer
	guard  *protocolguard.Guard // for a context that has none
	// isSeparate is set if the daemon is not the one whose guard the context carries.
	isSeparate bool
}

// New returns a client for the daemon that d reaches.
func New(d Dialer) *Client { return newClient(d, false) }

// NewSeparate returns a client for another daemon than the command's own, which may be of another release.
func NewSeparate(d Dialer, guard *protocolguard.Guard) *Client {
	c := New(d)
	c.guard, c.isSeparate = guard, true
	return c
}

// NewPoller returns a client that keeps its connection between calls.
func NewPoller(d Dialer) *Client { return newClient(d, true) }

func newClient(d Dialer, keepAlive bool) *Client {
	dial := d.Dialer()
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableKeepAlives: !keepAlive,
		// A local socket has no slow link for the compression of logs to spare.
		DisableCompression: strings.HasPrefix(d.DaemonHost(), "unix://"),
	}
	return &Client{dialer: d, http: &http.Client{Transport: transport}, guard: new(protocolguard.Guard)}
}

// guardFor returns the guard for a request. All clients of the command's daemon share one, so that none asks what another has learned.
func (c *Client) guardFor(ctx context.Context) *protocolguard.Guard {
	if shared := protocolguard.GuardOf(ctx); shared != nil && !c.isSeparate {
		return shared
	}
	return c.guard
}
