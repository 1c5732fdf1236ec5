package stack

import (
	"context"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

var errClaimLost = errdefs.ErrConflict.WithMessage("the stack was removed meanwhile, or this command was out of touch for so long " +
	"that another deploy may have come between: repeat it")

// StackClaim takes or renews a claim. If another deploy has the stack, it returns who runs that.
func (k *Stacks) StackClaim(ctx context.Context, name string, c api.StackClaim) (out api.StackClaimResponse, err error) {
	if err := checkName(name); err != nil {
		return out, err
	}
	if c.Token == "" || c.Holder == "" {
		return out, apierror.Invalid("a claim needs a token and a holder")
	}

	err = k.update(ctx, "deploy "+name, func(ctx context.Context) (store.Txn, error) {
		now, unchanged, err := k.loadClaim(ctx, name)
		if err == nil && unchanged.Rev == 0 {
			now.Holder, err = k.lockHolder(ctx, name)
		}

		switch {
		case err != nil:
			return store.Txn{}, err
		case now.Token == c.Token:
		case c.Renew:
			return store.Txn{}, errClaimLost
		case now.Holder != "":
			out.Holder = now.Holder
			return store.Txn{}, nil
		}
		return store.JSONTxn([]store.Cond{unchanged}, map[string]any{unchanged.Key: c})
	})
	return out, err
}

// StackUnclaim ends a claim, if it still holds.
func (k *Stacks) StackUnclaim(ctx context.Context, name, token string) error {
	return k.update(ctx, "deploy "+name, func(ctx context.Context) (store.Txn, error) {
		now, unchanged, err := k.loadClaim(ctx, name)
		if err != nil || now.Token != token {
			return store.Txn{}, err
		}
		return store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{{Key: unchanged.Key, Delete: true}}}, nil
	})
}

// loadClaim returns a stack's loadClaim, which is empty if there is none.
func (k *Stacks) loadClaim(ctx context.Context, name string) (c api.StackClaim, unchanged store.Cond, err error) {
	unchanged, err = store.GetJSON(ctx, k.store(), object.KeyClaim+name, true, &c)
	return c, unchanged, err
}
