// Package trust manages the credentials that the cluster shares through its store: the CA, the gossip keys and the join
// tokens.
//
// The CA and the gossip key are rotated in three steps: all members accept the new one, then they use it, then the old
// one is dropped. Each step waits for every live member, so traffic is never interrupted. A member that was down
// meanwhile renews its certificate through another member.
package trust

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

var callStatus = rpc.Call[struct{}, status]{Name: "trust", Callers: rpc.Managers, Idempotent: true}

const callTimeout = 2 * time.Second

// Host is the local member.
type Host interface {
	// State returns the current content of cluster.json.
	State() statedir.State
	// Credentials returns the credentials in use, or nil while this host is not listening.
	Credentials() *identity.Credentials
	rpc.Sender
	// Live returns the other members that are alive.
	Live() []node.Node
	// NameOf returns a node's name for messages.
	NameOf(node.ID) string
}

// Manager issues and rotates credentials. All its state is in the store, so it is safe for concurrent use.
type Manager struct {
	store store.Store
	host  Host
	now   func() time.Time
	log   *slog.Logger
}

// New returns a Manager. now is the clock for certificates and tokens.
func New(s store.Store, host Host, now func() time.Time, log *slog.Logger) *Manager {
	return &Manager{store: s, host: host, now: now, log: log}
}

// Handlers returns the call by which members report their progress in a rotation.
func (m *Manager) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callStatus.Handle(func(context.Context, struct{}) (status, error) { return m.status() }),
	}
}

// GossipKeySize is the length of a gossip key in bytes.
const GossipKeySize = 32 // AES-256

// NewGossipKey returns a random gossip key.
func NewGossipKey() []byte {
	key := make([]byte, GossipKeySize)
	rand.Read(key)
	return key
}

// Roots lists the trusted CA certificates. If the store has no list, only the signing CA is trusted, as generation 0.
type Roots struct {
	Generation uint64   `json:"generation"` // grows with every change; a member never adopts a lower one
	Roots      [][]byte `json:"roots"`      // DER
}

// secrets holds the store's gossip keys and CAs, with conditions that they are unchanged.
type secrets struct {
	keys              [][]byte            // the gossip keys; the first one encrypts
	fresh             string              // digest of the key that is being introduced; empty: none is
	ca                *identity.Authority // the CA that signs certificates
	next              *identity.Authority // the CA that a rotation is introducing, or nil
	roots             Roots
	gossip, authority []store.Cond // the conditions for keys and fresh, and for ca, next and roots
}

// readSecrets reads the gossip keys and CAs: from the leader if fresh is set, and otherwise from the local replica.
func (m *Manager) readSecrets(ctx context.Context, fresh bool) (secrets, error) {
	var s secrets
	var next *identity.Authority
	read := func(cond *[]store.Cond, key string, v any) error {
		unchanged, err := store.GetJSON(ctx, m.store, key, fresh, v)
		*cond = append(*cond, unchanged)
		return err
	}

	err := errors.Join(
		read(&s.gossip, keyspace.GossipKeys, &s.keys), read(&s.gossip, keyspace.NextGossipKey, &s.fresh),
		read(&s.authority, keyspace.CA, &s.ca), read(&s.authority, keyspace.NextCA, &next), read(&s.authority, keyspace.Roots, &s.roots),
	)
	if err != nil {
		return s, err
	}

	if s.ca == nil || len(s.keys) == 0 {
		return s, fmt.Errorf("read the cluster's authority and keys: they are not there: %w", errdefs.ErrUnavailable)
	}

	s.next = next
	if len(s.roots.Roots) == 0 {
		s.roots.Roots = [][]byte{s.ca.Cert.Raw}
	}
	return s, nil
}

// Authority returns the signing CA with its private key. It needs a leader.
func (m *Manager) Authority(ctx context.Context) (*identity.Authority, error) {
	p, ok, err := store.Get(ctx, m.store, keyspace.CA, true)
	if err != nil {
		return nil, fmt.Errorf("read cluster authority: %w", err)
	}
	if !ok {
		return nil, fmt.Errorf("read cluster authority: there is none: %w", errdefs.ErrNotFound)
	}
	var ca identity.Authority
	if err := json.Unmarshal(p.Value, &ca); err != nil {
		return nil, err
	}
	return &ca, nil
}

// Certificates returns the signing CA's certificate and all trusted ones, from the local replica.
func (m *Manager) Certificates(ctx context.Context) (*x509.Certificate, Roots, error) {
	s, err := m.readSecrets(ctx, false)
	if err != nil {
		return nil, Roots{}, err
	}
	return s.ca.Cert, s.roots, nil
}
