// Package credentials keeps this host's certificate, its gossip keys and its keys for secrets current. It also issues join
// tokens and drives the rotation of the cluster's certificate authority (CA).
package credentials

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/partitions"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// Trust issues join tokens, rotates the CA, and keeps this host's certificate and gossip keys current.
type Trust struct {
	env        *core.Env
	authority  *trust.Manager // the CA, the tokens and the gossip keys in the store
	partitions *partitions.Tracker
}

// NewTrust returns a Trust. The caller starts its Run and Watch methods.
func NewTrust(env *core.Env, authority *trust.Manager, tracker *partitions.Tracker) *Trust {
	return &Trust{env: env, authority: authority, partitions: tracker}
}

// Token returns the join token for a manager or a worker, and its expiry. If rotate is set or no valid token exists, it
// creates a token that lasts 24 hours and revokes the role's other tokens.
func (t *Trust) Token(ctx context.Context, role node.Role, rotate bool) (string, time.Time, error) {
	if err := t.env.RequireManager("get join token"); err != nil {
		return "", time.Time{}, err
	}
	// With an external store only workers use tokens. Managers join through the store.
	if role != node.Worker {
		if err := t.env.RequireRaft("token"); err != nil {
			return "", time.Time{}, err
		}
	}
	return t.authority.Token(ctx, role, rotate)
}

// Exposed returns the names of the demoted hosts that have had the current CA's key.
func (t *Trust) Exposed(ctx context.Context) []string { return t.authority.Exposed(ctx) }

// Authority returns the signing CA's certificate from the local store, or nil on a standalone host and on a worker.
func (t *Trust) Authority(ctx context.Context) (*x509.Certificate, error) {
	if !t.env.Local.Clustered() || t.env.UsesFeed() {
		return nil, nil
	}
	cert, _, err := t.authority.Certificates(ctx)
	return cert, err
}

// RotateAuthority starts replacing the cluster's CA and gossip key, and revokes all join tokens. Once the rotation is
// done, the old key, which a removed host may have, is worthless.
func (t *Trust) RotateAuthority(ctx context.Context) error {
	if !t.env.Local.Clustered() {
		return fmt.Errorf("rotate authority: this host is a cluster of its own: %w", errdefs.ErrFailedPrecondition)
	}
	return t.authority.RotateAuthority(ctx)
}

// Rotation reports whether the CA or the gossip key is being rotated, and names the live members that block the next step.
func (t *Trust) Rotation(ctx context.Context) (rotating bool, waiting []string, err error) {
	return t.authority.Rotation(ctx)
}

// FinishRotation completes all rotations without waiting for members.
func (t *Trust) FinishRotation(ctx context.Context) error { return t.authority.FinishRotation(ctx) }

// RunRotations advances the rotations of the CA and the gossip key whenever this host leads, until ctx ends.
func (t *Trust) RunRotations(ctx context.Context) {
	var handledDepartures uint64
	for range wait.Every(ctx, time.Second) {
		// A worker that has left through this host still knows the gossip key. Removing a node rotates the key, but nobody can
		// remove that worker any more, so rotate the key here.
		if departures := t.env.LocalStore.Members.WorkersLeft(); departures > handledDepartures {
			if err := t.rotateGossipKey(ctx); err != nil {
				t.env.Log.Debug("cannot replace the gossip key yet", "err", err)
			} else {
				handledDepartures = departures
			}
		}

		if t.env.Peers.Session() != nil && t.env.LocalStore.Leads() {
			t.authority.Advance(ctx)
		}
	}
}

// rotateGossipKey starts a rotation of the gossip key, if this host is still a manager of a cluster.
func (t *Trust) rotateGossipKey(ctx context.Context) error {
	if !t.env.Local.Clustered() || t.env.Local.Self().IsWorker() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()
	return t.authority.RotateGossipKey(ctx)
}

// WatchGossipKeys installs the gossip keys whenever they change in the store.
func (t *Trust) WatchGossipKeys(batches <-chan []store.Event) {
	for batch := range batches {
		for _, event := range batch {
			if event.Pair.Key != keyspace.GossipKeys || event.Deleted {
				continue
			}
			var keys [][]byte
			if err := json.Unmarshal(event.Pair.Value, &keys); err == nil && len(keys) > 0 {
				t.env.Peers.SetKeys(keys)
			}
		}
	}
}
