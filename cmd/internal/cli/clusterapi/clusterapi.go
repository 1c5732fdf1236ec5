// Package clusterapi is the client for the routes that minictl adds to Docker's API, which moby's client lacks. Package
// api/endpoint declares the routes. The connections come from the dialer of moby's client.
package clusterapi

import (
	"context"
	"net"
	"net/http"
)

// Dialer is the part of moby's client that connects to the daemon.
type Dialer interface {
	Dialer() func(context.Context) (net.Conn, error)
}

// Client calls the endpoints of one daemon.
type Client struct {
	http   *http.Client
	dialer Dialer
}

// New returns a client for the daemon that d reaches.
func New(d Dialer) *Client { return newClient(d, false) }

// NewPoller returns a client that keeps its connection between calls. Over ssh to an older release, each new connection is
// a login.
func NewPoller(d Dialer) *Client { return newClient(d, true) }

func newClient(d Dialer, keepAlive bool) *Client {
	dial := d.Dialer()
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableKeepAlives: !keepAlive,
	}
	return &Client{dialer: d, http: &http.Client{Transport: transport}}
}
