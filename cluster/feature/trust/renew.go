package trust

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// A generation is the version number of the cluster's list of trusted CAs. It grows with each step of a CA rotation,
// and when the CA's certificate is extended. State().Authority is the generation of this host's saved credentials.

// CallRenew is the call that ServeRenew handles. It belongs on transport.Renew, which needs no valid certificate.
var CallRenew = rpc.Call[RenewRequest, RenewReply]{Name: "renew", Callers: rpc.Members, Idempotent: true}

// Refresh brings the credentials of the host with the given key up to date, and returns them with their CA generation.
// It returns nil if cred needs no change.
//
// It signs with the CA in the local replica, so a host that was off for months needs no other member, unless the CA was
// rotated meanwhile.
func (m *Manager) Refresh(
	ctx context.Context, key *identity.Node, cred *identity.Credentials, now time.Time,
) (*identity.Credentials, uint64, error) {
	s, err := m.readSecrets(ctx, false)
	if err != nil {
		return nil, 0, nil // the replica is still empty, and cred will do to fill it
	}
	if s.roots.Generation < m.host.State().Authority {
		return nil, 0, nil // the replica has not caught up with the credentials that another member issued
	}

	next, promoted := cred, m.WrongRole(cred) && identity.IsWorker(cred.Cert.Leaf)
	if cred.Due(now) || !cred.CA.Equal(s.ca.Cert) || promoted {
		if next, err = s.ca.Issue(key, now); err != nil {
			return nil, 0, fmt.Errorf("renew certificate: %w", err)
		}
	}

	if next, err = next.Accepting(s.roots.Roots); err != nil { // trust all CAs that the cluster trusts
		return nil, 0, err
	}
	if next.Same(cred) {
		return nil, 0, nil
	}

	m.log.Info("renewed certificate", "expires", next.Cert.Leaf.NotAfter, "authorities", len(next.Roots))
	return next, s.roots.Generation, nil
}

// RenewAuthority extends the CA's certificate if that is due. Members then renew theirs. No step has to wait for them, because the
// key stays.
func (m *Manager) RenewAuthority(ctx context.Context) error {
	s, err := m.readSecrets(ctx, false)
	if err != nil || s.rotating() || !s.ca.Due(m.now()) {
		return err
	}

	ca, err := s.ca.Renewed(m.now())
	if err != nil {
		return err
	}

	err = store.PutJSON(ctx, m.store, s.authority, map[string]any{keyspace.CA: ca, keyspace.Roots: s.roots.after([][]byte{ca.Cert.Raw})})
	if err == nil {
		m.log.Info("renewed the cluster's authority", "expires", ca.Cert.NotAfter)
	}
	return err
}

// WrongRole reports whether cred dates from before this host was promoted or demoted.
func (m *Manager) WrongRole(cred *identity.Credentials) bool {
	return identity.IsWorker(cred.Cert.Leaf) != m.host.State().Self.IsWorker()
}

// Outdated reports whether a worker, which cannot sign for itself, must ask for new credentials because its role or the CA
// has changed.
func (m *Manager) Outdated(ctx context.Context, cred *identity.Credentials) bool {
	var roots struct{ Generation uint64 }
	_, _ = store.GetJSON(ctx, m.store, keyspace.Roots, false, &roots) // a local read cannot fail
	return m.WrongRole(cred) || roots.Generation > m.host.State().Authority
}

// RenewRequest is sent by a worker, or by a manager whose certificate is no longer trusted. Both ends are authenticated
// by the keys from which their IDs derive, not by the CA.
type RenewRequest struct {
	Request    []byte `json:"request"` // certificate request, PKCS #10
	Generation uint64 `json:"generation"`
	Due        bool   `json:"due,omitempty"` // the certificate expires soon or has the wrong role, so the same generation will do
}

// accepts reports whether credentials of a generation are of use to the sender.
func (r RenewRequest) accepts(generation uint64) bool {
	return generation > r.Generation || r.Due && generation == r.Generation
}

// RenewReply holds a new certificate and the current CAs and gossip keys.
type RenewReply struct {
	Certificate []byte   `json:"certificate"` // DER
	Authority   []byte   `json:"authority"`   // DER
	Roots       Roots    `json:"roots"`
	Keys        [][]byte `json:"keys"`
}

// Credentials checks the reply to a request and returns the credentials in it.
func (r RenewReply) Credentials(key *identity.Node, to RenewRequest) (*identity.Credentials, error) {
	if !to.accepts(r.Roots.Generation) || len(r.Keys) == 0 {
		return nil, fmt.Errorf("the member's answer is incomplete: %w", errdefs.ErrInvalidArgument)
	}
	cred, err := key.Credentials(r.Certificate, r.Authority)
	if err != nil {
		return nil, err
	}
	return cred.Accepting(r.Roots.Roots)
}

// ServeRenew issues a certificate from the current CA to a worker, or to a manager that missed a rotation.
func (m *Manager) ServeRenew(ctx context.Context, r RenewRequest) (RenewReply, error) {
	s, err := m.readSecrets(ctx, false)
	if err != nil {
		return RenewReply{}, err
	}
	if !r.accepts(s.roots.Generation) {
		return RenewReply{}, fmt.Errorf("renew certificate: this host knows no newer authority: %w", errdefs.ErrFailedPrecondition)
	}

	// Read after the CA: a replica that has a new CA also has the demotions before it.
	var n node.Node
	peer := string(rpc.Peer(ctx))
	if _, err := store.GetJSON(ctx, m.store, node.Key(node.ID(peer)), false, &n); err != nil {
		return RenewReply{}, err
	}

	sign := s.ca.Sign
	if n.ID == "" || n.IsWorker() { // a caller without a node record gets the lesser rights too
		sign = s.ca.SignWorker
	}

	cert, id, err := sign(r.Request, m.now())
	if err != nil {
		return RenewReply{}, err
	}

	if peer != id {
		return RenewReply{}, fmt.Errorf("node %s may not have a certificate of node %s: %w", peer, id, errdefs.ErrPermissionDenied)
	}

	m.log.Info("renewed a member's certificate", "node", id, "name", m.host.NameOf(node.ID(id)))
	return RenewReply{Certificate: cert, Authority: s.ca.Cert.Raw, Roots: s.roots, Keys: s.keys}, nil
}
