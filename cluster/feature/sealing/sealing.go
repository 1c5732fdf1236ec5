// Package sealing encrypts secrets for the store with keys that all managers share.
//
// The keys never enter the store: managers exchange them directly and keep them in a keyring. The store only names the
// key in use. That entry is deleted when a manager goes, so the next secret gets a key that the node never had.
//
// A worker has none of them. It gets its tasks' secrets sealed with a key of its own.
package sealing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

var callExchange = rpc.Call[keySet, keySet]{Name: "sealing", Callers: rpc.Managers, Idempotent: true}

const callTimeout = 2 * time.Second

// Members gives access to the other members.
type Members interface {
	// Self returns this host's record.
	Self() node.Node
	// SecretsKey returns this host's own key.
	SecretsKey() (keyring.Key, error)
	// LiveManagers returns the other managers that are alive.
	LiveManagers() []node.Node
	rpc.Sender
}

// Sealer seals and opens secrets. It is safe for concurrent use.
type Sealer struct {
	ring    *keyring.Ring
	store   store.Store
	members Members
	log     *slog.Logger
	missed  wait.Wakeup // signaled when re-encrypting a secret for a worker fails for lack of its key
}

// New returns a Sealer that keeps its keys in ring.
func New(ring *keyring.Ring, s store.Store, members Members, log *slog.Logger) *Sealer {
	return &Sealer{ring: ring, store: s, members: members, log: log, missed: wait.NewWakeup()}
}

// Handlers returns the calls that this package serves.
func (s *Sealer) Handlers() rpc.Handlers {
	return rpc.Handlers{callExchange.Handle(s.serveExchange)}
}

// Seal encrypts a secret for storage in the store. Any manager can decrypt it with Open.
func (s *Sealer) Seal(ctx context.Context, plain []byte) ([]byte, error) {
	key, err := s.currentKey(ctx, false)
	if err != nil {
		return nil, err
	}
	return key.Seal(plain)
}

// A member that has just rejoined, or is busy, may miss an exchange.
const (
	openTries = 3
	openPause = 500 * time.Millisecond
)

// Open decrypts the result of Seal. If this host lacks the key, it asks the live managers.
func (s *Sealer) Open(ctx context.Context, sealed []byte) ([]byte, error) {
	id, err := keyring.KeyOf(sealed)
	if err != nil {
		return nil, err
	}

	if own, err := s.members.SecretsKey(); err == nil && own.ID() == id {
		return own.Open(sealed)
	}

	key, ok := s.ring.Key(id)
	for try := 0; !ok && try < openTries; try++ {
		if !wait.Sleep(ctx, time.Duration(try)*openPause) {
			return nil, ctx.Err()
		}
		s.Exchange(ctx)
		key, ok = s.ring.Key(id)
	}
	if !ok {
		return nil, fmt.Errorf("no host that answers has the key of this secret: start those that are off, or make the secret anew: %w",
			errdefs.ErrUnavailable)
	}
	return key.Open(sealed)
}

// KeyMissing reports whether the local replica names a key that this host lacks.
func (s *Sealer) KeyMissing(ctx context.Context) bool {
	_, id, err := s.currentID(ctx, false)
	_, ok := s.ring.Key(id)
	return err == nil && id != "" && !ok
}

// currentKey returns the key in use, creating one if there is none or no live member has it. A new key is distributed
// before the store names it, so that no secret depends on this host alone.
func (s *Sealer) currentKey(ctx context.Context, fresh bool) (keyring.Key, error) {
	// The local replica may be behind, so every round after the first reads from the leader (fresh).
	for ; ; fresh = true {
		cond, id, err := s.currentID(ctx, fresh)
		if err != nil {
			return nil, err
		}

		if key, ok := s.ring.Key(id); ok {
			return key, nil
		}
		if !fresh {
			continue
		}

		if id != "" {
			s.Exchange(ctx)
			if key, ok := s.ring.Key(id); ok {
				return key, nil
			}
		}

		key := keyring.NewKey()
		if err := s.ring.Add(key); err != nil {
			return nil, err
		}
		s.Exchange(ctx)
		err = store.PutJSON(ctx, s.store, []store.Cond{cond}, map[string]any{keyspace.SealingKey: key.ID()})
		if err == nil {
			s.log.Info("secrets are sealed with a new key", "key", key.ID(), "before", id)
			return key, nil
		}
		if !errdefs.IsConflict(err) { // after a conflict, the next round reads what another manager has written
			return nil, fmt.Errorf("agree on a key for secrets: %w", err)
		}
	}
}

// currentID returns the ID of the key in use, or "" if there is none. It reads from the leader if fresh is set, and
// otherwise from the local replica. A transaction with cond fails if the ID has changed since.
func (s *Sealer) currentID(ctx context.Context, fresh bool) (cond store.Cond, id string, err error) {
	p, ok, err := store.Get(ctx, s.store, keyspace.SealingKey, fresh)
	if err == nil && ok {
		err = json.Unmarshal(p.Value, &id)
	}
	if err != nil {
		return cond, "", fmt.Errorf("read which key seals secrets: %w", err)
	}
	return store.Cond{Key: keyspace.SealingKey, Rev: p.Rev}, id, nil
}

// keySet is the request and the reply of an exchange: all keys that the sender has.
type keySet struct {
	Keys []keyring.Key `json:"keys"`
}

func (s *Sealer) serveExchange(_ context.Context, r keySet) (keySet, error) {
	if s.members.Self().IsWorker() { // the caller has not heard of the demotion yet
		return keySet{}, fmt.Errorf("this host is a worker, and keeps no keys: %w", errdefs.ErrFailedPrecondition)
	}

	err := s.ring.Add(r.Keys...)
	return keySet{s.ring.Keys()}, err
}

// Exchange sends this host's keys to all live managers and adds theirs. A manager that misses them asks when it needs one.
func (s *Sealer) Exchange(ctx context.Context) {
	if s.members.Self().IsWorker() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	answers, err := callExchange.DoAll(ctx, s.members, s.members.LiveManagers(), keySet{s.ring.Keys()})
	for _, r := range answers {
		err = errors.Join(err, s.ring.Add(r.Keys...))
	}
	if err != nil {
		s.log.Debug("keys for secrets not exchanged", "err", err)
	}
}
