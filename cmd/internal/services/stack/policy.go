package stack

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A stack's policy makes it either protected or a preview. confirm.go applies the protection, and preview.go has the previews.

func (s *Stacks) loadPolicy(ctx context.Context, name string, fresh bool) (p object.Policy, unchanged store.Cond, err error) {
	unchanged, err = store.GetJSON(ctx, s.store(), object.KeyPolicy+name, fresh, &p)
	return p, unchanged, err
}

// StackProtect turns a stack's protection on or off.
func (s *Stacks) StackProtect(ctx context.Context, name string, protected bool) error {
	return s.updateStore(ctx, "protect "+name, func(ctx context.Context) (store.Txn, error) {
		present, unchanged, err := s.loadPolicy(ctx, name, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		services, err := object.Services(ctx, s.store(), store.ReadLocal)
		switch {
		case err != nil:
			return store.Txn{}, err
		case !present.Protected && !hasServiceOfStack(services, name):
			return store.Txn{}, refusal{apierror.Invalid("there is no stack %.80s: see minictl stack ls", name)}
		case present.Protected == protected:
			return store.Txn{}, nil
		case present.IsPreview():
			return store.Txn{}, refusal{apierror.Conflict("%s is a preview, which expires, so it cannot be protected: deploy it under another name", name)}
		}

		op, summary := store.Op{Key: unchanged.Key, Delete: true}, "unprotect"
		if protected {
			summary = "protect"
			if op, err = object.Put(unchanged.Key, object.Policy{StackPolicy: api.StackPolicy{Protected: true}}); err != nil {
				return store.Txn{}, err
			}
		}
		return s.withJournal(ctx, store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}}, name, newChange(ctx, summary))
	})
}

// withProtectedVolumes adds to the removal of a protected stack a record of its volumes, so that their protection lasts.
func (s *Stacks) withProtectedVolumes(ctx context.Context, txn store.Txn, name string) (store.Txn, error) {
	p, unchanged, err := s.loadPolicy(ctx, name, store.ReadLocal)
	if err != nil || !p.Protected {
		return txn, err
	}
	services, err := object.Services(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return txn, err
	}

	p.Volumes = sortedUnique(append(p.Volumes, object.WrittenVolumes(ctx, s.store(), name, services)...))
	put, err := object.Put(unchanged.Key, p)
	txn.If = append(txn.If, unchanged)
	txn.Then = append(txn.Then, put)
	return txn, err
}

// mergePolicy imports a stack's protection from an abandoned partition, but no expiry: the cluster may have a lasting stack of that name.
func (s *Stacks) mergePolicy(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
	name := strings.TrimPrefix(key, object.KeyPolicy)
	var theirs object.Policy
	if err := json.Unmarshal(abandoned[key], &theirs); err != nil {
		return key, err
	}
	if !theirs.Protected {
		return "the expiry of preview " + name, errors.New("it could apply to a lasting stack of that name, so remove the preview by hand")
	}

	_, err := s.store().Txn(ctx, store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{{Key: key, Value: abandoned[key]}}})
	if errdefs.IsConflict(err) {
		err = kinds.ErrReplaced
	}
	return "the protection of stack " + name, err
}
