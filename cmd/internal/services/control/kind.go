package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// kind implements listing and lookup for one object type.
type kind[T any] struct {
	noun     string
	read     readFunc[T]
	id, name func(*T) string
	// cached returns what replaces read in a rollout. It may be nil.
	cached func(*rolloutCache) readFunc[T]
}

type readFunc[T any] func(ctx context.Context, s store.Store, fresh bool) ([]*T, error)

var (
	serviceKind = kind[object.Service]{
		"service", object.Services, func(s *object.Service) string { return s.ID }, func(s *object.Service) string { return s.Spec.Name },
		func(c *rolloutCache) readFunc[object.Service] { return c.services.Services },
	}
	taskKind = kind[object.Task]{
		"task", object.Tasks, (*object.Task).DockerID, (*object.Task).ContainerName,
		func(c *rolloutCache) readFunc[object.Task] { return c.tasks.Tasks },
	}
	secretKind = kind[object.Secret]{
		"secret", object.Secrets, func(s *object.Secret) string { return s.ID }, func(s *object.Secret) string { return s.Spec.Name }, nil,
	}
	configKind = kind[object.Config]{
		"config", object.Configs, func(c *object.Config) string { return c.ID }, func(c *object.Config) string { return c.Spec.Name }, nil,
	}
)

// all returns all objects of the kind.
func (k kind[T]) all(ctx context.Context, r records, fresh bool) ([]*T, error) {
	if k.cached != nil && r.rollout != nil {
		k.read = k.cached(r.rollout)
	}
	all, err := k.read(ctx, r.store, fresh)
	if err != nil {
		return nil, r.cluster.Explain("read "+k.noun+"s", err)
	}
	return all, nil
}

// one finds an object in the local replica.
func (k kind[T]) one(ctx context.Context, r records, ref string) (*T, error) {
	all, err := k.all(ctx, r, false)
	if err != nil {
		return nil, err
	}
	return k.among(all, ref)
}

func (k kind[T]) among(all []*T, ref string) (*T, error) { return find(k.noun, all, ref, k.id, k.name) }

// nameFree rejects a name that is in use, ignoring case.
func (k kind[T]) nameFree(ctx context.Context, r records, name string, fresh bool) error {
	all, err := k.all(ctx, r, fresh)
	if err == nil && slices.ContainsFunc(all, func(v *T) bool { return strings.EqualFold(k.name(v), name) }) {
		err = rpcError(alreadyExists, "%s %s already exists", k.noun, name)
	}
	return err
}

// create stores a secret or a config under a new name.
func (k kind[T]) create(ctx context.Context, c Contents, spec swarm.ConfigSpec) (string, error) {
	id := object.NewID()
	ops, err := c.putVersionOps(k.noun, id, spec)
	if err != nil {
		return "", err
	}

	_, err = c.records.commit(ctx, "create "+k.noun+" "+spec.Name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		err := k.nameFree(ctx, c.records, spec.Name, fresh)
		if errdefs.IsAlreadyExists(err) {
			err = fmt.Errorf("%w; %s", err, toReplace(k.noun, spec.Name))
		}
		return store.Txn{If: []store.Cond{{Key: ops[0].Key}}, Then: ops}, err
	})
	return id, err
}

// objectRef is a spec's reference to an object. Both fields must match.
type objectRef struct{ id, name string }

// checkExist rejects references to missing objects.
func (k kind[T]) checkExist(ctx context.Context, r records, refs []objectRef, fresh bool) error {
	if len(refs) == 0 {
		return nil
	}
	all, err := k.all(ctx, r, fresh)
	if err != nil {
		return err
	}
	var missing []string
	for _, ref := range refs {
		if !slices.ContainsFunc(all, func(v *T) bool { return ref == objectRef{k.id(v), k.name(v)} }) {
			missing = append(missing, ref.name)
		}
	}

	switch len(missing) {
	case 0:
		return nil
	case 1:
		return rpcError(invalidArgument, "%s not found: %s", k.noun, missing[0])
	}
	return rpcError(invalidArgument, "%ss not found: %s", k.noun, strings.Join(missing, ", "))
}
