package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// Keys of the Store. What is being introduced lies beside what is in use until every member has it.
const (
	keyNextCA = "ca-next"
	keyRoots  = "ca-roots"
	keyFresh  = "gossip-fresh"
)

// roots lists the trusted CA certificates. If the store has no list, only the signing CA is trusted, as generation 0.
type roots struct {
	Generation uint64   `json:"generation"` // grows with every change; a member never adopts a lower one
	Roots      [][]byte `json:"roots"`      // DER
}

// trust holds digests of the keys and certificates that a member uses.
type trust struct {
	Keys   []string `json:"keys"`   // gossip keys, primary first
	Roots  []string `json:"roots"`  // trusted CAs
	Issuer string   `json:"issuer"` // of its certificate
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

func digests(bs [][]byte) []string {
	var out []string
	for _, b := range bs {
		out = append(out, digest(b))
	}
	return out
}

// trusts returns what this host uses.
func (c *Cluster) trusts() (trust, error) {
	s := c.session()
	if s == nil {
		return trust{}, fmt.Errorf("this host is not listening: %w", errdefs.ErrUnavailable)
	}
	cred := s.tr.Credentials()
	t := trust{Keys: digests(c.snapshotState().Keys), Issuer: digest(cred.CA.Raw)}
	for _, root := range cred.Roots {
		t.Roots = append(t.Roots, digest(root.Raw))
	}
	return t, nil
}

// secrets holds the store's gossip keys and CAs, with conditions that they are unchanged.
type secrets struct {
	keys              [][]byte
	fresh             string // digest of the key that is being introduced; empty: none is
	ca                *identity.Authority
	next              *identity.Authority // nil: none is being introduced
	roots             roots
	gossip, authority []store.Cond
}

func (c *Cluster) readSecrets(ctx context.Context, fresh bool) (secrets, error) {
	var s secrets
	var next *identity.Authority
	read := func(cond *[]store.Cond, key string, v any) error {
		p, ok, err := store.Get(ctx, c.store, key, fresh)
		if err == nil && ok {
			err = json.Unmarshal(p.Value, v)
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", key, err)
		}
		*cond = append(*cond, store.Cond{Key: key, Rev: p.Rev})
		return nil
	}

	err := errors.Join(
		read(&s.gossip, keyGossip, &s.keys), read(&s.gossip, keyFresh, &s.fresh),
		read(&s.authority, keyCA, &s.ca), read(&s.authority, keyNextCA, &next), read(&s.authority, keyRoots, &s.roots),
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

// under reports whether a rotation is in progress.
func (s secrets) under() bool { return s.fresh != "" || s.next != nil || len(s.roots.Roots) > 1 }

// change is one step of a rotation: what to write, and the test that every live member must pass first.
type change struct {
	what string
	cond []store.Cond
	put  map[string]any
	del  []store.Op
	has  func(trust) bool
}

// plan returns the next step of the gossip key rotation and of the CA rotation, where one is in progress.
func (s secrets) plan() []change {
	var out []change
	all := digests(s.keys)
	haveKeys := func(t trust) bool { return slices.Equal(t.Keys, all) }
	i := slices.Index(all, s.fresh)
	switch {
	case s.fresh == "" || i < 0:
	case i > 0:
		rest := slices.Delete(slices.Clone(s.keys), i, i+1)
		out = append(out, change{what: "encrypt with the new gossip key", cond: s.gossip, has: haveKeys,
			put: map[string]any{keyGossip: append([][]byte{s.keys[i]}, rest...)}})
	default:
		out = append(out, change{what: "drop the old gossip key", cond: s.gossip, has: haveKeys,
			put: map[string]any{keyGossip: s.keys[:1]}, del: []store.Op{{Key: keyFresh, Delete: true}}})
	}

	switch ca := digest(s.ca.Cert.Raw); {
	case s.next != nil:
		next := digest(s.next.Cert.Raw)
		out = append(out, change{what: "sign with the new authority", cond: s.authority,
			put: map[string]any{keyCA: s.next, keyRoots: s.roots.after(s.roots.Roots)}, del: []store.Op{{Key: keyNextCA, Delete: true}},
			has: func(t trust) bool { return slices.Contains(t.Roots, next) }})
	case len(s.roots.Roots) > 1:
		out = append(out, change{what: "drop the old authority", cond: s.authority,
			put: map[string]any{keyRoots: s.roots.after([][]byte{s.ca.Cert.Raw})},
			has: func(t trust) bool { return t.Issuer == ca }})
	}
	return out
}

func (r roots) after(next [][]byte) roots { return roots{Generation: r.Generation + 1, Roots: next} }

// apply commits a step. It returns a conflict if another member was faster.
func (c *Cluster) apply(ctx context.Context, ch change) error {
	t := store.Txn{If: ch.cond, Then: ch.del}
	for key, v := range ch.put {
		b, err := json.Marshal(v)
		if err != nil {
			return fmt.Errorf("encode %s: %w", key, err)
		}
		t.Then = append(t.Then, store.Op{Key: key, Value: b})
	}
	_, err := c.store.Txn(ctx, t)
	return err
}

// Authority returns the signing CA's certificate from the local replica, or nil in a cluster of one.
func (c *Cluster) Authority(ctx context.Context) (*x509.Certificate, error) {
	if !c.Clustered() {
		return nil, nil
	}
	s, err := c.readSecrets(ctx, false)
	if err != nil {
		return nil, err
	}
	return s.ca.Cert, nil
}

// RotateAuthority starts replacing the cluster's CA and revokes all join tokens. Once the rotation is done, the old
// key, which a removed host may have, is worthless.
func (c *Cluster) RotateAuthority(ctx context.Context) error {
	if !c.Clustered() {
		return fmt.Errorf("rotate authority: this host is a cluster of its own: %w", errdefs.ErrFailedPrecondition)
	}

	next, err := identity.NewAuthority(c.ID(), c.now())
	if err != nil {
		return err
	}

	for {
		s, err := c.readSecrets(ctx, true)
		if err != nil {
			return fmt.Errorf("rotate authority: %w", err)
		}

		accepted := s.roots.Roots
		if s.next != nil { // it never signed anything
			accepted = slices.DeleteFunc(slices.Clone(accepted), func(der []byte) bool { return bytes.Equal(der, s.next.Cert.Raw) })
		}

		// Revoke the tokens: an old secret could be combined with the new CA's digest.
		err = c.apply(ctx, change{cond: s.authority, del: []store.Op{{Key: prefixToken, Prefix: true}}, put: map[string]any{
			keyNextCA: next, keyRoots: s.roots.after(append(slices.Clone(accepted), next.Cert.Raw)),
		}})
		if err == nil {
			c.log.Info("rotating the cluster's authority", "next", digest(next.Cert.Raw))
		}
		if !errdefs.IsConflict(err) {
			return err
		}
	}
}

// rotateKeys starts replacing the gossip key.
func (c *Cluster) rotateKeys(ctx context.Context) error {
	key := newGossipKey()
	for {
		s, err := c.readSecrets(ctx, true)
		if err != nil {
			return err
		}
		err = c.apply(ctx, change{cond: s.gossip, put: map[string]any{keyGossip: append(slices.Clone(s.keys), key), keyFresh: digest(key)}})
		if !errdefs.IsConflict(err) {
			return err
		}
	}
}

// Rotation reports whether a rotation is in progress, and names the live members that block its next step.
func (c *Cluster) Rotation(ctx context.Context) (under bool, waiting []string, err error) {
	s, err := c.readSecrets(ctx, false)
	if err != nil || !s.under() {
		return false, nil, err
	}
	plan := s.plan()
	for name, t := range c.askTrust(ctx) {
		if t == nil || slices.ContainsFunc(plan, func(ch change) bool { return !ch.has(*t) }) {
			waiting = append(waiting, name)
		}
	}
	slices.Sort(waiting)
	return true, waiting, nil
}

// FinishRotation commits all remaining steps without waiting for members. Those left behind renew their certificates
// when a handshake fails.
func (c *Cluster) FinishRotation(ctx context.Context) error {
	for {
		s, err := c.readSecrets(ctx, true)
		if err != nil {
			return fmt.Errorf("finish rotation: %w", err)
		}
		plan := s.plan()
		if len(plan) == 0 {
			return nil
		}
		for _, ch := range plan {
			if err := c.apply(ctx, ch); err != nil && !errdefs.IsConflict(err) {
				return fmt.Errorf("%s: %w", ch.what, err)
			}
		}
	}
}

// askTrust returns the status of this host and all live members by name. It is nil for a member that does not answer.
func (c *Cluster) askTrust(ctx context.Context) map[string]*trust {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	out := map[string]*trust{}
	own, err := c.trusts()
	if err == nil {
		out[c.Self().Name] = &own
	}

	s := c.session()
	if s == nil {
		return out
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range c.live() {
		wg.Go(func() {
			t, err := rpc.Call[struct{}, trust](ctx, s.client, string(n.ID), callTrust, struct{}{}, true)
			mu.Lock()
			defer mu.Unlock()
			out[n.Name] = &t
			if err != nil {
				out[n.Name] = nil
			}
		})
	}
	wg.Wait()
	return out
}

// keepRotating advances rotations while this host leads.
func (c *Cluster) keepRotating(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		if c.session() != nil && c.decider().IsLeader() {
			c.rotateOn(ctx)
		}
		return false
	})
}

// rotateOn commits the next step of each rotation for which all live members are ready.
func (c *Cluster) rotateOn(ctx context.Context) {
	s, err := c.readSecrets(ctx, false)
	if err != nil || !s.under() {
		return
	}

	all := c.askTrust(ctx)
	for _, ch := range s.plan() {
		ready := true
		for _, t := range all {
			ready = ready && t != nil && ch.has(*t)
		}
		if !ready {
			continue
		}
		switch err := c.apply(ctx, ch); {
		case err == nil:
			c.log.Info("rotation goes on", "step", ch.what)
		case !errdefs.IsConflict(err):
			c.log.Warn("cannot go on with a rotation", "step", ch.what, "err", err)
		}
	}
}

// watchAuthority updates this host's credentials when the CAs in the store change.
func (c *Cluster) watchAuthority(batches <-chan []store.Event) {
	for batch := range batches {
		if !slices.ContainsFunc(batch, func(e store.Event) bool { return strings.HasPrefix(e.Pair.Key, keyCA) }) {
			continue
		}
		c.op.Lock()
		if err := c.renewRunning(c.now()); err != nil && c.ctx.Err() == nil {
			c.log.Warn("cannot follow the cluster's authority", "err", err)
		}
		c.op.Unlock()
	}
}

// renewRequest is sent by a member whose certificate is no longer trusted. Both ends are authenticated by the keys from
// which their IDs derive, not by the CA.
type renewRequest struct {
	Request    []byte `json:"request"` // certificate request, PKCS #10
	Generation uint64 `json:"generation"`
}

// renewReply holds a new certificate and the current CAs and gossip keys.
type renewReply struct {
	Certificate []byte   `json:"certificate"` // DER
	Authority   []byte   `json:"authority"`   // DER
	Roots       roots    `json:"roots"`
	Keys        [][]byte `json:"keys"`
}

// serveRenew issues a certificate from the current CA to a member that missed a rotation.
func (c *Cluster) serveRenew(ctx context.Context, r renewRequest) (renewReply, error) {
	if err := c.accepted(NodeID(rpc.Peer(ctx))); err != nil {
		return renewReply{}, err
	}

	s, err := c.readSecrets(ctx, false)
	if err != nil {
		return renewReply{}, err
	}
	if s.roots.Generation <= r.Generation {
		return renewReply{}, fmt.Errorf("renew certificate: this host knows no newer authority: %w", errdefs.ErrFailedPrecondition)
	}

	cert, id, err := s.ca.Sign(r.Request, c.now())
	if err != nil {
		return renewReply{}, err
	}

	if peer := rpc.Peer(ctx); peer != id {
		return renewReply{}, fmt.Errorf("node %s may not have a certificate of node %s: %w", peer, id, errdefs.ErrPermissionDenied)
	}

	c.log.Info("renewed a member's certificate", "node", id, "name", c.nameOf(NodeID(id)))
	return renewReply{Certificate: cert, Authority: s.ca.Cert.Raw, Roots: s.roots, Keys: s.keys}, nil
}
