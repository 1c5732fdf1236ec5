package stack

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A stack's policy makes it either protected or a preview. This file has the protection, and preview.go the rest.
//
// Protection applies only to users' requests. The leader writes services directly, so it never holds up a rollout or its rollback.

// policy is the value of object.KeyPolicy. It is not in the stack's record, which it may outlast.
type policy struct {
	api.StackPolicy
	// Volumes are the own volumes of all of a preview's releases. Its expiry deletes no others.
	Volumes volumeSources `json:",omitempty"`
}

func (s *Stacks) loadPolicy(ctx context.Context, name string, fresh bool) (p policy, unchanged store.Cond, err error) {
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
			if op, err = object.Put(unchanged.Key, policy{StackPolicy: api.StackPolicy{Protected: true}}); err != nil {
				return store.Txn{}, err
			}
		}
		return s.withJournal(ctx, store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}}, name, newChange(ctx, summary))
	})
}

// unconfirmedStacks returns the protected stacks that some hazards concern, and for which the user of ctx has not confirmed.
func (s *Stacks) unconfirmedStacks(ctx context.Context, hazards []hazard) (names []string, err error) {
	var concerned []string
	for _, h := range hazards {
		concerned = append(concerned, h.stacks...)
	}

	for _, name := range sortedUnique(concerned) {
		p, _, err := s.loadPolicy(ctx, name, store.ReadLocal)
		if err != nil {
			return nil, err
		}
		if p.Protected && !api.RequesterOf(ctx).HasConfirmed(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// requireConfirmation refuses a change of a protected stack, unless the user has confirmed it or there is no reason to.
func (s *Stacks) requireConfirmation(ctx context.Context, name string, reasons ...string) error {
	if name == "" {
		return nil
	}
	unconfirmed, err := s.unconfirmedStacks(ctx, hazardsTo(name, reasons))
	if err != nil || len(unconfirmed) == 0 {
		return err
	}
	return refusal{apierror.Conflict("%s", api.Unconfirmed(unconfirmed, reasons))}
}

// checkHazards completes a plan with what the deployment would undo, and with the confirmations that it lacks for that.
func (s *Stacks) checkHazards(ctx context.Context, d *deployment, response *api.StackPlan) (err error) {
	if !d.steps.hasChanges() {
		return nil
	}

	p, _, err := s.loadPolicy(ctx, d.state.name, store.ReadLocal)
	if err != nil {
		return err
	}
	hazards := findHazards(d)
	if p.Protected {
		if d.req.VariablesVersion == nil && !isRollbackRequest(d.req) {
			reason := "it is protected, and the request lacks VariablesVersion, so it may not have checked what it would undo: use minictl deploy"
			return apierror.Conflict("%s", api.Refused(d.state.name, []string{reason}))
		}
		hazards = append(hazards, prunedServices(d)...)
	}
	for _, h := range hazards {
		response.Hazards = append(response.Hazards, h.text)
	}
	response.Unconfirmed, err = s.unconfirmedStacks(ctx, slices.Concat(hazardsTo(d.state.name, d.req.Hazards), hazards))
	if err != nil || d.req.DryRun || len(response.Unconfirmed) == 0 {
		return err
	}
	return apierror.Conflict("%s", api.Unconfirmed(response.Unconfirmed, slices.Concat(d.req.Hazards, response.Hazards)))
}

// mergePolicy imports a stack's protection from an abandoned partition, but no expiry: the cluster may have a lasting stack of that name.
func (s *Stacks) mergePolicy(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
	name := strings.TrimPrefix(key, object.KeyPolicy)
	var theirs policy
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
