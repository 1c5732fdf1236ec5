package lifecycle

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/credentials"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/network/peers"
)

// gossipLeaveTimeout is how long LeaveGossip waits for its announcement to go out.
const gossipLeaveTimeout = time.Second

// Port opens the control port, on which members exchange calls, raft and gossip over mutual TLS. Each opening creates a
// peers.Session. Except while the cluster is being opened, callers hold the operation lock (core.Operations).
type Port struct {
	env      *core.Env
	trust    *credentials.Trust
	services func() peers.Services
}

// NewPort returns a closed Port. Each time the port opens, services returns the handlers for the incoming traffic.
func NewPort(env *core.Env, trust *credentials.Trust, services func() peers.Services) *Port {
	return &Port{env: env, trust: trust, services: services}
}

// ListenWith opens the port with the given credentials, and starts gossip.
func (p *Port) ListenWith(creds *identity.Credentials) error {
	session, err := p.env.Peers.Listen(p.env.Ops.Context(), creds, p.services())
	if err != nil {
		return err
	}
	p.env.Peers.SetSession(session)
	return nil
}

// Listen opens the port with the credentials that are saved on disk, and starts gossip.
func (p *Port) Listen() error {
	creds, err := p.trust.LoadCredentials()
	if err != nil {
		return err
	}
	return p.ListenWith(creds)
}

// ListenOrRetry is like Listen, but retries in the background, because at boot this host's address may not exist yet.
func (p *Port) ListenOrRetry() {
	if err := p.Listen(); err != nil {
		p.env.Log.Warn("cannot listen on the cluster port yet, trying again", "err", err)
		p.env.Ops.Go(p.retryListen)
	}
}

func (p *Port) retryListen(ctx context.Context) {
	p.env.Ops.EverySecondLocked(ctx, func() (done bool) {
		if !p.env.Local.Clustered() || p.env.Peers.Session() != nil {
			return true // another operation has left the cluster, or has opened the port
		}
		err := p.Listen()
		return err == nil
	})
}

// LeaveGossip tells the other members that the port is about to close, so that they need not detect a failure.
func (p *Port) LeaveGossip() {
	session := p.env.Peers.Session()
	if session == nil {
		return
	}
	if err := session.Gossip.Leave(gossipLeaveTimeout); err != nil {
		p.env.Log.Debug("leave gossip", "err", err) // the members notice within seconds anyway
	}
}
