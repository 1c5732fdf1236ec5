package stack

import (
	"context"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A claim is a lease on a stack that lets one client at a time prepare a deploy. The client identifies its claim by a
// token of its own choice, and renews the claim while it works. The leader deletes claims that are not renewed.

// errClaimLost is the answer to a client that relies on a claim which it no longer holds.
var errClaimLost = errdefs.ErrConflict.WithMessage("the stack was removed meanwhile, or this command was out of touch for so long " +
	"that another deploy may have come between: repeat it")

// requireClaim refuses a client that does not hold a stack's claim. The condition holds until the claim is renewed or ends.
func requireClaim(ctx context.Context, stacks *records.Store, name, token string) (store.Cond, error) {
	claim, unchanged, err := stacks.LoadClaim(ctx, name)
	if err == nil && (token == "" || claim.Token != token) {
		err = records.Refusal{Err: errClaimLost}
	}
	return unchanged, err
}

// StackClaim takes or renews the claim on a stack. If another client holds the claim, the response names that client.
func (s *Stacks) StackClaim(ctx context.Context, name string, req api.StackClaim) (api.StackClaimResponse, error) {
	var response api.StackClaimResponse
	if err := validateStackName(name); err != nil {
		return response, err
	}
	if req.Token == "" || req.Holder == "" {
		return response, apierror.Invalid("a claim needs a token and a holder")
	}

	err := s.records().Update(ctx, "deploy "+name, func(ctx context.Context) (store.Txn, error) {
		current, unchanged, err := s.records().LoadClaim(ctx, name)
		if err != nil {
			return store.Txn{}, err
		}

		if current.Token != req.Token {
			if req.Renew {
				// Even if the stack is free now, another deploy may have run since this client's claim ended.
				return store.Txn{}, records.Refusal{Err: errClaimLost}
			}
			if current.Holder != "" {
				response.Holder = current.Holder
				return store.Txn{}, nil
			}

			// A removal would take away the networks and secrets that the client is about to create.
			t, err := s.records().LoadTurn(ctx, name, store.ReadLocal)
			if err != nil {
				return store.Txn{}, err
			}
			if t.HasOperation() {
				response = api.StackClaimResponse{Holder: "the cluster", WaitsFor: t.Describe()}
				return store.Txn{}, nil
			}
		}
		req.Host = current.Host
		// Writing an existing claim again gives its key a new revision, which the leader takes as the renewal.
		return store.JSONTxn([]store.Cond{unchanged}, map[string]any{unchanged.Key: req})
	})
	return response, err
}

// StackUnclaim deletes the claim on a stack, if the claim still has the given token.
func (s *Stacks) StackUnclaim(ctx context.Context, name, token string) error {
	return s.records().Update(ctx, "deploy "+name, func(ctx context.Context) (store.Txn, error) {
		current, unchanged, err := s.records().LoadClaim(ctx, name)
		if err != nil || current.Token != token {
			return store.Txn{}, err
		}
		return store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{{Key: unchanged.Key, Delete: true}}}, nil
	})
}
