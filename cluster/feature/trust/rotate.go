package trust

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// A rotation replaces the CA or the gossip key in three steps: all members accept the new one, then all use it, and
// then the old one is dropped. The Rotate methods commit the first step, and Advance commits the others.

// RotateAuthority starts replacing the cluster's CA and gossip key, and revokes all join tokens. Once the rotation is done, the old
// key, which a removed host may have, is worthless.
func (m *Manager) RotateAuthority(ctx context.Context) error {
	next, err := identity.NewAuthority(m.host.State().Cluster, m.now())
	if err != nil {
		return err
	}

	_, err = store.Update(ctx, m.store, func() (store.Txn, error) {
		s, err := m.readSecrets(ctx, true)
		if err != nil {
			return store.Txn{}, fmt.Errorf("rotate authority: %w", err)
		}

		accepted := s.roots.Roots
		// An unfinished rotation has introduced the CA s.next. It has never signed anything, so stop trusting it.
		if s.next != nil {
			accepted = slices.DeleteFunc(slices.Clone(accepted), func(der []byte) bool { return bytes.Equal(der, s.next.Cert.Raw) })
		}

		// Revoke the tokens: an old secret could be combined with the new CA's digest.
		del := RevokeTokens(node.Manager)

		// Exposed lists the demoted managers that have had the old CA's key. They do not know the new one.
		del = append(del, store.Op{Key: keyspace.Exposed, Delete: true})
		put := s.withGossipKey(NewGossipKey())
		put[keyspace.NextCA], put[keyspace.Roots] = next, s.roots.after(append(slices.Clone(accepted), next.Cert.Raw))

		// s.authority and s.gossip are the conditions that the CAs and the gossip keys are unchanged.
		return store.JSONTxn(slices.Concat(s.authority, s.gossip), put, del...)
	})
	if err == nil {
		m.log.Info("rotating the cluster's authority", "next", digest(next.Cert.Raw))
	}
	return err
}

// RotateGossipKey starts replacing the gossip key.
func (m *Manager) RotateGossipKey(ctx context.Context) error {
	key := NewGossipKey()
	_, err := store.Update(ctx, m.store, func() (store.Txn, error) {
		s, err := m.readSecrets(ctx, true)
		if err != nil {
			return store.Txn{}, err
		}
		return store.JSONTxn(s.gossip, s.withGossipKey(key))
	})
	return err
}

// withGossipKey returns the writes that introduce a gossip key.
func (s secrets) withGossipKey(key []byte) map[string]any {
	return map[string]any{keyspace.GossipKeys: append(slices.Clone(s.keys), key), keyspace.NextGossipKey: digest(key)}
}

// Rotation reports whether a rotation is in progress, and names the live members that block its next step.
func (m *Manager) Rotation(ctx context.Context) (rotating bool, waiting []string, err error) {
	s, err := m.readSecrets(ctx, false)
	if err != nil || !s.rotating() {
		return false, nil, err
	}
	plan := s.plan()
	for name, t := range m.askStatus(ctx) {
		if t == nil || slices.ContainsFunc(plan, func(st step) bool { return !st.ready(*t) }) {
			waiting = append(waiting, name)
		}
	}
	slices.Sort(waiting)
	return true, waiting, nil
}

// Advance commits the next step of each rotation for which all live members are ready.
func (m *Manager) Advance(ctx context.Context) {
	s, err := m.readSecrets(ctx, false)
	if err != nil || !s.rotating() {
		return
	}

	all := m.askStatus(ctx)
	for _, st := range s.plan() {
		ready := true
		for _, t := range all {
			ready = ready && t != nil && st.ready(*t)
		}
		if !ready {
			continue
		}
		switch err := m.apply(ctx, st); {
		case err == nil:
			m.log.Info("rotation advanced", "step", st.what)
		case !errdefs.IsConflict(err):
			m.log.Warn("cannot advance the rotation", "step", st.what, "err", err)
		}
	}
}

// FinishRotation commits all remaining steps without waiting for members. Those left behind renew their certificates
// when a handshake fails.
func (m *Manager) FinishRotation(ctx context.Context) error {
	for {
		s, err := m.readSecrets(ctx, true)
		if err != nil {
			return fmt.Errorf("finish rotation: %w", err)
		}
		plan := s.plan()
		if len(plan) == 0 {
			return nil
		}
		for _, st := range plan {
			if err := m.apply(ctx, st); err != nil && !errdefs.IsConflict(err) {
				return fmt.Errorf("%s: %w", st.what, err)
			}
		}
	}
}

// apply commits a step. It returns a conflict if another member was faster.
func (m *Manager) apply(ctx context.Context, st step) error {
	return store.PutJSON(ctx, m.store, st.cond, st.put, st.del...)
}

// status returns the digests of the keys and CAs that this host uses.
func (m *Manager) status() (status, error) {
	cred := m.host.Credentials()
	if cred == nil {
		return status{}, fmt.Errorf("this host is not listening: %w", errdefs.ErrUnavailable)
	}
	t := status{Keys: digests(m.host.State().Keys), Issuer: digest(cred.CA.Raw)}
	for _, root := range cred.Roots {
		t.Roots = append(t.Roots, digest(root.Raw))
	}
	return t, nil
}

// askStatus returns the status of this host and all live members by name. It is nil for a member that does not answer.
func (m *Manager) askStatus(ctx context.Context) map[string]*status {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	out := map[string]*status{}
	own, err := m.status()
	if err == nil {
		out[m.host.State().Self.Name] = &own
	}

	live := m.host.Live()
	answers, _ := callStatus.DoAll(ctx, m.host, live, struct{}{})
	for _, n := range live {
		if t, ok := answers[n.ID]; ok {
			out[n.Name] = &t
		} else {
			out[n.Name] = nil
		}
	}
	return out
}
