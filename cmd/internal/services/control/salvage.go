package control

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// The kinds.MergeFunc of each kind.

func (c *Control) mergeService(ctx context.Context, key string, left map[string][]byte) (string, error) {
	return decoded(key, left[key], func(s *object.Service) (string, error) { return "service " + s.Spec.Name, c.keep(ctx, s) })
}

func (c *Control) mergeSecret(ctx context.Context, key string, left map[string][]byte) (string, error) {
	return decoded(key, left[key], func(s *object.Secret) (string, error) {
		return "secret " + s.Spec.Name, c.Contents().keepSecret(ctx, s)
	})
}

func (c *Control) mergeBinding(ctx context.Context, key string, left map[string][]byte) (string, error) {
	return decoded(key, left[key], func(b *object.Binding) (string, error) {
		return "the binding of " + b.String(), c.Bindings().keepBinding(ctx, b)
	})
}

func (c *Control) mergeConfig(ctx context.Context, key string, left map[string][]byte) (string, error) {
	return decoded(key, left[key], func(s *object.Config) (string, error) {
		s.Spec.Data = left[object.KeyConfigData+s.ID]
		return "config " + s.Spec.Name, c.Contents().keepConfig(ctx, s)
	})
}

func mergedWithConfig(_ context.Context, key string, _ map[string][]byte) (string, error) {
	return key, nil
}

// decoded calls keep with the object that value encodes.
func decoded[T any](key string, value []byte, keep func(*T) (string, error)) (what string, err error) {
	v := new(T)
	if err := json.Unmarshal(value, v); err != nil {
		return key, err
	}
	return keep(v)
}

// keepSecret seals the secret anew, because only the abandoned partition's hosts may have its key. If no live host has that
// key, the secret is kept as it is, for when one returns.
func (c Contents) keepSecret(ctx context.Context, s *object.Secret) error {
	if data, err := c.sealer.Open(s.Sealed); err == nil {
		if s.Sealed, err = c.sealer.Seal(data); err != nil {
			return err
		}
	}

	op, err := object.Put(object.KeySecret+s.ID, s)
	if err != nil {
		return err
	}
	return secretKind.keep(ctx, c.records, s.Spec.Name, op)
}

func (c Contents) keepConfig(ctx context.Context, s *object.Config) error {
	if len(s.Spec.Data) == 0 && !object.Marked(s.Spec.Annotations, api.LabelEmpty) { // the cluster has seen it, and only its labels are new
		return nil
	}

	ops, err := object.PutConfig(s)
	if err != nil {
		return err
	}
	return configKind.keep(ctx, c.records, s.Spec.Name, ops...)
}

// keep writes an object, whose key is the first of ops, unless the cluster has it. Its name must be free.
func (k kind[T]) keep(ctx context.Context, r records, name string, ops ...store.Op) error {
	_, err := r.commit(ctx, "keep "+k.noun+" "+name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		if _, exists, err := store.Get(ctx, r.store, ops[0].Key, fresh); err != nil || exists {
			return store.Txn{}, err
		}
		return store.Txn{Then: ops}, k.nameFree(ctx, r, name, fresh)
	})
	return err
}

// keepBinding ties a replica to the data that it wrote in the abandoned partition, unless it has other data in the cluster.
func (bs Bindings) keepBinding(ctx context.Context, was *object.Binding) error {
	if was.ID == "" && !was.Used {
		return nil // it never started
	}

	_, err := bs.records.commit(ctx, "keep the binding of "+was.String(), func(ctx context.Context, _ bool) (store.Txn, error) {
		var now object.Binding
		unchanged, err := store.GetJSON(ctx, bs.records.store, was.Key(), true, &now)
		switch {
		case err != nil || now.ID == was.ID && (!was.Used || now.Node == was.Node):
			return store.Txn{}, err
		case now.ID != "" || now.Used:
			return store.Txn{}, fmt.Errorf("it uses %s on %s now, and the copy on %s remains: `minictl service bind %s %s` returns to that",
				volume.Describe(was.Volume), now.Host, was.Host, was, was.Host)
		}

		op, err := object.Put(was.Key(), was)
		return store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}}, err
	})
	return err
}
