package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// renewCheck is the interval between checks of the certificates' dates. It is short, because a step of the clock wakes nobody.
const renewCheck = 30 * time.Second

// renewed returns cred or, if it is outdated, new credentials, which it saves. For a worker see keepSigned.
func (t *Trust) renewed(cred *identity.Credentials, now time.Time) (*identity.Credentials, error) {
	if t.local.State().Feed {
		return cred, nil
	}

	next, generation, err := t.authority.Refresh(t.ops.ctx, t.local.Key(), cred, now)
	if err != nil || next == nil {
		return cred, err
	}
	return next, t.saveCredentials(next, generation)
}

func (t *Trust) saveCredentials(cred *identity.Credentials, generation uint64) error {
	if err := cred.Save(t.local.Dir().Identity()); err != nil {
		return err
	}
	return t.local.Update(func(st *statedir.State) { st.Authority = generation })
}

// keepCertificate renews a manager's certificate when it is due, and the leader's CA.
func (t *Trust) keepCertificate(ctx context.Context) {
	for range wait.Every(ctx, renewCheck) {
		cred := t.peers.Credentials()
		if cred == nil || t.local.State().Feed {
			continue
		}

		if cred.Due(t.cfg.Now()) {
			t.renewVia(ctx, "")
		}
		if !t.replica.Leads() {
			continue
		}
		if err := t.authority.RenewAuthority(ctx); err != nil {
			t.log.Debug("cannot renew the authority yet", "err", err)
		}
	}
}

// keepSigned replaces the certificate after a change of role, and a worker's also when it is due or the CA is being replaced.
func (t *Trust) keepSigned(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		t.resign(ctx)
		return false
	})
}

func (t *Trust) resign(ctx context.Context) {
	if !t.local.State().Feed {
		if t.wrongRole() && !t.local.Self().IsWorker() {
			t.renewVia(ctx, "") // it has the CA's key now
		}
		return
	}

	for _, id := range t.local.Managers() {
		// A manager of protocol 3 does not look alive once the certificate has expired.
		if cred := t.peers.Credentials(); cred != nil && (t.dueAt(id, cred) || t.peers.Alive(id) && t.authority.Outdated(ctx, cred)) {
			t.renewVia(ctx, id)
		}
	}
}

// dueAt goes by the clock of the manager that would sign. By another, each new certificate might be due at once.
func (t *Trust) dueAt(manager NodeID, cred *identity.Credentials) bool {
	now, known := t.clocks.TimeOf(manager)
	return known && cred.Due(now)
}

func (t *Trust) wrongRole() bool {
	cred := t.peers.Credentials()
	return cred != nil && t.authority.WrongRole(cred)
}

// showRole returns once the certificate shows this host's role, by which joining hosts decide whether to send it their token.
func (t *Trust) showRole(ctx context.Context) error {
	return retry(ctx, errdefs.IsUnavailable, func() error {
		if t.resign(ctx); t.wrongRole() {
			return fmt.Errorf("this host has no certificate for its new role yet: %w", errdefs.ErrUnavailable)
		}
		return nil
	})
}

func (t *Trust) renewRunning(now time.Time) error {
	s := t.peers.Session()
	if s == nil {
		return nil
	}
	next, err := t.renewed(s.Transport.Credentials(), now)
	if err == nil {
		s.Transport.SetCredentials(next)
	}
	return err
}

// renewVia handles a handshake that failed for lack of trust: the CA was rotated while this host was down, or a member of
// protocol 3 minds the certificate's dates. It renews from the local replica and then through via, if that is a manager.
func (t *Trust) renewVia(ctx context.Context, via NodeID) {
	if !t.ops.tryLock() {
		return // the next failed handshake retries
	}
	defer t.ops.unlock()

	s := t.peers.Session()
	if s == nil || ctx.Err() != nil {
		return
	}

	if err := t.renewRunning(t.cfg.Now()); err != nil {
		t.log.Warn("cannot renew certificate", "err", err)
	}
	if !t.local.IsManager(via) {
		return
	}
	if err := t.askRenewal(ctx, s, via); err != nil {
		t.log.Debug("certificate not renewed", "node", via, "name", t.local.NameOf(via), "err", err)
	}
}

func (t *Trust) askRenewal(ctx context.Context, s *peers.Session, via NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	csr, err := t.local.Key().Request()
	if err != nil {
		return err
	}

	client := rpc.NewClient(func(ctx context.Context, id NodeID) (net.Conn, error) {
		return s.Transport.Dial(ctx, string(id), transport.Renew)
	}, nil)
	defer client.Close()

	due := t.dueAt(via, s.Transport.Credentials()) || t.wrongRole()
	req := trust.RenewRequest{Request: csr, Generation: t.local.State().Authority, Due: due}
	r, err := trust.CallRenew.Do(ctx, client, via, req)
	if err != nil {
		return err
	}

	next, err := r.Credentials(t.local.Key(), req)
	if err != nil {
		return err
	}

	if err := t.saveCredentials(next, r.Roots.Generation); err != nil {
		return err
	}

	s.Transport.SetCredentials(next)
	if !t.replica.HasLeader() { // otherwise the store has them, perhaps newer ones
		t.peers.SetKeys(r.Keys)
	}
	t.log.Info("a manager has renewed this host's certificate", "node", via, "name", t.local.NameOf(via))
	return nil
}

// watchAuthority updates this host's credentials when the CAs in the store change.
func (t *Trust) watchAuthority(batches <-chan []store.Event) {
	for batch := range batches {
		if !slices.ContainsFunc(batch, func(e store.Event) bool { return strings.HasPrefix(e.Pair.Key, keyspace.CA) }) {
			continue
		}
		t.ops.lock()
		if err := t.renewRunning(t.cfg.Now()); err != nil && t.ops.ctx.Err() == nil {
			t.log.Warn("cannot update credentials after a CA change", "err", err)
		}
		t.ops.unlock()
	}
}

func (t *Trust) serveRenew(ctx context.Context, r trust.RenewRequest) (trust.RenewReply, error) {
	if err := t.partitions.checkAccepted(rpc.Peer(ctx)); err != nil {
		return trust.RenewReply{}, err
	}
	return t.authority.ServeRenew(ctx, r)
}
