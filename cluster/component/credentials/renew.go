package credentials

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// This file renews this host's TLS certificate. A manager has the CA's key in its local store, and signs its own
// certificate. A worker has only a feed, a filtered part of the store without that key, and asks a manager to sign.
//
// A certificate is due when its dates call for a renewal. It is outdated when the CA or the host's role has changed since it
// was signed. The functions of a manager replace it in both cases.

// expiryCheckInterval is the interval between checks of the certificates' dates. It is short, because no timer fires when
// the wall clock jumps.
const expiryCheckInterval = 30 * time.Second

// LoadCredentials reads this host's credentials from disk. A manager renews them if they are outdated.
func (t *Trust) LoadCredentials() (*identity.Credentials, error) {
	saved, err := t.env.Local.Key().LoadCredentials(t.env.Local.Dir().Identity())
	if err != nil {
		return nil, err
	}
	return t.signIfOutdated(saved, t.env.Config.Now())
}

// RenewLocally replaces the credentials of a manager's open control port if they are outdated at the time now.
func (t *Trust) RenewLocally(now time.Time) error {
	session := t.env.Peers.Session()
	if session == nil {
		return nil
	}
	renewed, err := t.signIfOutdated(session.Transport.Credentials(), now)
	if err != nil {
		return err
	}
	session.Transport.SetCredentials(renewed)
	return nil
}

// signIfOutdated signs, saves and returns new credentials if the current ones are outdated. Otherwise it returns current.
func (t *Trust) signIfOutdated(current *identity.Credentials, now time.Time) (*identity.Credentials, error) {
	if t.env.UsesFeed() {
		return current, nil // a worker cannot sign; see RunRoleRenewal
	}

	renewed, caGeneration, err := t.authority.Refresh(t.env.Ops.Context(), t.env.Local.Key(), current, now)
	if err != nil || renewed == nil {
		return current, err
	}
	return renewed, t.saveCredentials(renewed, caGeneration)
}

// saveCredentials writes creds to disk with caGeneration, a counter that grows with each change of the trusted CAs.
func (t *Trust) saveCredentials(creds *identity.Credentials, caGeneration uint64) error {
	if err := creds.Save(t.env.Local.Dir().Identity()); err != nil {
		return err
	}
	return t.env.Local.Update(func(state *statedir.State) { state.Authority = caGeneration })
}

// RunManagerRenewal renews a manager's certificate before it expires, until ctx ends. The leader also renews the CA's.
func (t *Trust) RunManagerRenewal(ctx context.Context) {
	for range wait.Every(ctx, expiryCheckInterval) {
		creds := t.env.Peers.Credentials()
		if creds == nil || t.env.UsesFeed() {
			continue
		}

		if creds.Due(t.env.Config.Now()) {
			t.Renew(ctx, noSigner)
		}
		if !t.env.LocalStore.Leads() {
			continue
		}
		if err := t.authority.RenewAuthority(ctx); err != nil {
			t.env.Log.Debug("cannot renew the authority yet", "err", err)
		}
	}
}

// RunRoleRenewal replaces this host's certificate after a change of role, until ctx ends. On a worker it also replaces a
// certificate that is about to expire, or whose CA is being rotated.
func (t *Trust) RunRoleRenewal(ctx context.Context) {
	for range wait.Every(ctx, time.Second) {
		t.renewForRole(ctx)
	}
}

func (t *Trust) renewForRole(ctx context.Context) {
	if !t.env.UsesFeed() {
		if t.certificateHasWrongRole() && !t.env.Local.Self().IsWorker() {
			t.Renew(ctx, noSigner) // this host was promoted, and has the CA's key now
		}
		return
	}

	for _, manager := range t.env.Local.Managers() {
		creds := t.env.Peers.Credentials()
		if creds == nil {
			continue
		}
		if t.env.Peers.Alive(manager) && (t.isDueByClockOf(manager, creds) || t.authority.Outdated(ctx, creds)) {
			t.Renew(ctx, manager)
		}
	}
}

// isDueByClockOf reports whether the certificate is due for renewal by the clock of the manager that would sign the next
// one. By any other clock, each new certificate might be due again at once.
func (t *Trust) isDueByClockOf(manager node.ID, creds *identity.Credentials) bool {
	now, known := t.env.Clocks.TimeOf(manager)
	return known && creds.Due(now)
}

func (t *Trust) certificateHasWrongRole() bool {
	creds := t.env.Peers.Credentials()
	return creds != nil && t.authority.WrongRole(creds)
}

// EnsureRoleCertificate returns once this host's certificate names its current role. A joining host decides by the
// certificate whether to send its token to this host.
func (t *Trust) EnsureRoleCertificate(ctx context.Context) error {
	return core.Retry(ctx, errdefs.IsUnavailable, func() error {
		t.renewForRole(ctx)
		if t.certificateHasWrongRole() {
			return fmt.Errorf("this host has no certificate for its new role yet: %w", errdefs.ErrUnavailable)
		}
		return nil
	})
}

// noSigner makes Renew use only the local store.
const noSigner node.ID = ""

// Renew renews this host's certificate from the local store, and then through signer, if that member is a manager.
//
// Renew is also the remedy for a TLS handshake that failed for lack of trust: the CA was rotated while this host was down.
func (t *Trust) Renew(ctx context.Context, signer node.ID) {
	if !t.env.Ops.TryLock() {
		return // the next check or failed handshake retries
	}
	defer t.env.Ops.Unlock()

	session := t.env.Peers.Session()
	if session == nil || ctx.Err() != nil {
		return
	}

	if err := t.RenewLocally(t.env.Config.Now()); err != nil {
		t.env.Log.Warn("cannot renew certificate", "err", err)
	}
	if !t.env.Local.IsManager(signer) {
		return
	}
	if err := t.requestRenewal(ctx, session, signer); err != nil {
		t.env.Log.Debug("certificate not renewed", "node", signer, "name", t.env.Local.NameOf(signer), "err", err)
	}
}

// requestRenewal asks a manager for a new certificate, and saves and installs the certificate.
func (t *Trust) requestRenewal(ctx context.Context, session *peers.Session, manager node.ID) error {
	ctx, cancel := context.WithTimeout(ctx, core.CallTimeout)
	defer cancel()

	csr, err := t.env.Local.Key().Request()
	if err != nil {
		return err
	}

	client := rpc.NewClient(func(ctx context.Context, id node.ID) (net.Conn, error) {
		return session.Transport.Dial(ctx, string(id), transport.Renew)
	}, nil)
	defer client.Close()

	isDue := t.isDueByClockOf(manager, session.Transport.Credentials()) || t.certificateHasWrongRole()
	request := trust.RenewRequest{Request: csr, Generation: t.env.Local.State().Authority, Due: isDue}
	reply, err := trust.CallRenew.Do(ctx, client, manager, request)
	if err != nil {
		return err
	}

	renewed, err := reply.Credentials(t.env.Local.Key(), request)
	if err != nil {
		return err
	}
	if err := t.saveCredentials(renewed, reply.Roots.Generation); err != nil {
		return err
	}
	session.Transport.SetCredentials(renewed)

	// With a leader, the store delivers the gossip keys, and they may be newer than the reply's.
	if !t.env.LocalStore.HasLeader() {
		t.env.Peers.SetKeys(reply.Keys)
	}
	t.env.Log.Info("a manager has renewed this host's certificate", "node", manager, "name", t.env.Local.NameOf(manager))
	return nil
}

// WatchAuthority updates this host's credentials when the CAs in the store change.
func (t *Trust) WatchAuthority(batches <-chan []store.Event) {
	changesCA := func(event store.Event) bool { return strings.HasPrefix(event.Pair.Key, keyspace.CA) }
	for batch := range batches {
		if !slices.ContainsFunc(batch, changesCA) {
			continue
		}
		t.env.Ops.Lock()
		err := t.RenewLocally(t.env.Config.Now())
		if err != nil && t.env.Ops.Context().Err() == nil {
			t.env.Log.Warn("cannot update credentials after a CA change", "err", err)
		}
		t.env.Ops.Unlock()
	}
}

// ServeRenew answers another member's request for a new certificate.
func (t *Trust) ServeRenew(ctx context.Context, request trust.RenewRequest) (trust.RenewReply, error) {
	// After a restore from a backup, a member gets no certificate until an operator has accepted that member.
	if err := t.partitions.CheckAccepted(rpc.Peer(ctx)); err != nil {
		return trust.RenewReply{}, err
	}
	return t.authority.ServeRenew(ctx, request)
}
