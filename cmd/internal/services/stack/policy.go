package stack

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A stack's policy makes it either protected or a preview. confirm.go applies the protection, and preview.go has the previews.
// Any stack may also have limits; see limit.go.

// StackProtect turns a stack's protection on or off.
func (s *Stacks) StackProtect(ctx context.Context, name string, protected bool) error {
	return s.records().Update(ctx, "protect "+name, func(ctx context.Context) (store.Txn, error) {
		present, unchanged, err := s.records().LoadPolicy(ctx, name, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		services, err := object.Services(ctx, s.store(), store.ReadLocal)
		switch {
		case err != nil:
			return store.Txn{}, err
		case !present.Protected && !planning.HasServiceOfStack(services, name):
			return store.Txn{}, records.Refusal{Err: errNoStack(name)}
		case present.Protected == protected:
			return store.Txn{}, nil
		case present.IsPreview():
			return store.Txn{}, records.Refusal{Err: apierror.Conflict("%s is a preview, which expires, so it cannot be protected: deploy it under another name", name)}
		}

		present.Protected = protected
		if protected {
			return s.records().PolicyTxn(ctx, name, present, unchanged, "protect")
		}
		present.Volumes = nil
		return s.records().PolicyTxn(ctx, name, present, unchanged, "unprotect")
	})
}

func errNoStack(name string) error {
	return apierror.Invalid("there is no stack %.80s: see minictl stack ls", name)
}
