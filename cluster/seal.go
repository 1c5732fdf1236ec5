package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/keyring"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// keySealing names the key that secrets are sealed with, in the Store; the key itself is never there. It is gone after a node
// was removed, who knew it: the next secret gets another.
const keySealing = "sealing-key"

// Seal encrypts a secret for storage in the store. Any member can decrypt it with Open.
func (c *Cluster) Seal(plain []byte) ([]byte, error) {
	ctx, cancel := c.settling(c.ctx, settleTimeout)
	defer cancel()
	key, err := c.sealingKey(ctx, false)
	if err != nil {
		return nil, err
	}
	return key.Seal(plain)
}

// Open decrypts the result of Seal. If this host lacks the key, it asks the live members.
func (c *Cluster) Open(sealed []byte) ([]byte, error) {
	id, err := keyring.KeyOf(sealed)
	if err != nil {
		return nil, err
	}
	key, ok := c.ring.Key(id)
	if !ok {
		c.exchangeKeys(c.ctx)
		key, ok = c.ring.Key(id)
	}
	if !ok {
		return nil, fmt.Errorf("no host that answers has the key of this secret: start those that are off, or make the secret anew: %w", errdefs.ErrUnavailable)
	}
	return key.Open(sealed)
}

// sealingKey returns the key in use, creating one if there is none or no live member has it. A new key is distributed
// before the store names it, so that no secret depends on this host alone.
func (c *Cluster) sealingKey(ctx context.Context, fresh bool) (keyring.Key, error) {
	for ; ; fresh = true {
		cond, id, err := c.sealingID(ctx, fresh)
		if err != nil {
			return nil, err
		}

		if key, ok := c.ring.Key(id); ok {
			return key, nil
		}
		if !fresh {
			continue
		}

		if id != "" {
			c.exchangeKeys(ctx)
			if key, ok := c.ring.Key(id); ok {
				return key, nil
			}
		}

		key := keyring.NewKey()
		if err := c.ring.Add(key); err != nil {
			return nil, err
		}
		c.exchangeKeys(ctx)
		err = c.putAll(ctx, []store.Cond{cond}, map[string]any{keySealing: key.ID()})
		if err == nil {
			c.log.Info("secrets are sealed with a new key", "key", key.ID(), "before", id)
			return key, nil
		}
		if !errdefs.IsConflict(err) {
			return nil, fmt.Errorf("agree on a key for secrets: %w", err)
		}
	}
}

// sealingID returns the ID of the key in use, or "" if there is none.
func (c *Cluster) sealingID(ctx context.Context, fresh bool) (cond store.Cond, id string, err error) {
	p, ok, err := store.Get(ctx, c.store, keySealing, fresh)
	if err == nil && ok {
		err = json.Unmarshal(p.Value, &id)
	}
	if err != nil {
		return cond, "", fmt.Errorf("read which key seals secrets: %w", err)
	}
	return store.Cond{Key: keySealing, Rev: p.Rev}, id, nil
}

// sealingKeys is the request and the reply of an exchange: all keys that the sender has.
type sealingKeys struct {
	Keys []keyring.Key `json:"keys"`
}

func (c *Cluster) serveSealing(ctx context.Context, r sealingKeys) (sealingKeys, error) {
	peer := rpc.Peer(ctx)
	if _, member := c.known()[NodeID(peer)]; !member { // a removed node's connections stay open briefly
		return sealingKeys{}, fmt.Errorf("node %s is no member: %w", peer, errdefs.ErrPermissionDenied)
	}
	err := c.ring.Add(r.Keys...)
	return sealingKeys{c.ring.Keys()}, err
}

// exchangeKeys sends this host's keys to all live members and adds theirs. Failures are only logged, because older
// releases lack the call.
func (c *Cluster) exchangeKeys(ctx context.Context) {
	s := c.session()
	if s == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, n := range c.live() {
		wg.Go(func() {
			r, err := rpc.Call[sealingKeys, sealingKeys](ctx, s.client, string(n.ID), callSealing, sealingKeys{c.ring.Keys()}, true)
			if err == nil {
				err = c.ring.Add(r.Keys...)
			}
			if err != nil {
				c.log.Debug("keys for secrets not exchanged", "node", n.ID, "name", n.Name, "err", err)
			}
		})
	}
	wg.Wait()
}

// watchSealing fetches each new sealing key right away, because its creator may be gone by the time it is needed.
func (c *Cluster) watchSealing(ctx context.Context, batches <-chan []store.Event) {
	have := func() bool {
		_, id, err := c.sealingID(ctx, false)
		_, ok := c.ring.Key(id)
		return ok || id == "" || err != nil
	}
	for range batches {
		if !have() {
			everySecond(ctx, func() (done bool) {
				c.exchangeKeys(ctx)
				return have()
			})
		}
	}
}
