// Package remote carries API connections between hosts, for `minictl --node`. It knows no routes: a manager passes a client's
// bytes through the control port, and the target serves them like those of a local client.
//
//	client ── ClusterDial ─── Dial ══ control port ══ Handler ──── socket pair ── the API's server
//	       └───────────────────── package chunked ─────────────┘
package remote

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/connqueue"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// stream carries one connection. It gives root on this host.
var stream = rpc.Stream[request]{Name: "stream/api", Callers: rpc.Managers}

// request opens a connection.
type request struct {
	User string `json:"user"` // see api.Caller
}

// Members finds a host by its name, its ID or a prefix of that.
type Members interface {
	Member(ref string) (cluster.Member, error)
}

// Peers opens streams on members, this host among them.
type Peers interface {
	rpc.Sender
	ScaleTimeoutFor(id cluster.NodeID, onLAN time.Duration) time.Duration
}

// Proxy is both ends of such connections.
type Proxy struct {
	members Members
	peers   Peers
	queue   *connqueue.Listener
}

// New returns a Proxy. Somebody must serve the API on its Listener.
func New(members Members, peers Peers) *Proxy {
	return &Proxy{members, peers, connqueue.New(&net.UnixAddr{Net: "unix", Name: "the cluster's port"})}
}

// Listener returns the connections from other hosts. Each has the method Caller() api.Caller.
func (p *Proxy) Listener() net.Listener { return p.queue }

// dialTimeout bounds the wait for a host that is not yet known to be down.
const dialTimeout = 5 * time.Second

// Dial connects a user to the API of a node, and returns that node's name. It needs no leader.
func (p *Proxy) Dial(ctx context.Context, ref, user string) (io.ReadWriteCloser, string, error) {
	m, err := p.members.Member(ref)
	if err != nil {
		return nil, "", err
	}
	if !m.Alive() {
		return nil, "", apierror.Unavailable("node %s or its daemon is down: see `minictl cluster status`", m.Name)
	}

	ctx, cancel := context.WithTimeout(ctx, p.peers.ScaleTimeoutFor(m.ID, dialTimeout))
	defer cancel()

	conn, err := stream.Dial(ctx, p.peers, m.ID, request{User: user})
	if err != nil {
		return nil, "", explain(m, err)
	}
	return conn, m.Name, nil
}

// explain says why a node took no connection.
func explain(m cluster.Member, err error) error {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return apierror.Unavailable("the daemon of node %s is not running", m.Name)
	case errors.Is(err, context.DeadlineExceeded):
		return apierror.Unavailable("node %s does not answer: see `minictl cluster status`", m.Name)
	}
	return apierror.Unavailable("cannot reach node %s: %s", m.Name, apierror.Sentence(err))
}
