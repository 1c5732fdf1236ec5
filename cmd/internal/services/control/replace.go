package control

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Replace gives a secret or a config new content, which RollReplacements brings to the services that use it. One that is under way is
// superseded, and a failure goes back to the content before both.
func (c *Control) Replace(ctx context.Context, noun, ref string, data []byte) (api.Replacement, error) {
	var (
		out      api.Replacement
		warnings []string
	)
	id := object.NewID()
	_, err := c.commit(ctx, "update "+noun+" "+ref, func(ctx context.Context, fresh bool) (store.Txn, error) {
		was, r, err := c.loadCurrentVersion(ctx, noun, ref, fresh)
		if err != nil {
			return store.Txn{}, err
		}
		services, err := serviceKind.all(ctx, c, fresh)
		if err != nil {
			return store.Txn{}, err
		}

		if noun == nounSecret {
			warnings = c.uncertified(ctx, r.Name, data, services)
		}

		txn := store.Txn{If: []store.Cond{{Key: r.Key(), Rev: r.Rev}}}
		users := servicesUsing(r, services)
		switch same := c.hasContent(noun, was, data); {
		case same && r.State == swarm.UpdateStateUpdating: // the command is repeated
			out = r.Replacement
			return txn, nil
		case same && !slices.ContainsFunc(users, func(s *object.Service) bool { return !hasCurrentVersion(s, r) }):
			out = api.Replacement{State: swarm.UpdateStateCompleted}
			return txn, nil
		case r.State != swarm.UpdateStateUpdating:
			r.Former = was.id
		}

		spec := was.spec
		if spec.Data, spec.Labels = data, maps.Clone(spec.Labels); len(data) > 0 {
			delete(spec.Labels, api.LabelEmpty)
		}
		ops, err := c.putVersionOps(noun, id, spec)
		if err != nil {
			return store.Txn{}, err
		}

		out = api.Replacement{ID: id, State: swarm.UpdateStateUpdating, Services: serviceNames(users), Pending: serviceNames(users)}
		r.Replacement, r.Begun = out, nil
		op, err := object.Put(r.Key(), r)
		txn.Then = append(ops, op)
		return txn, err
	})

	out.Warnings = warnings
	return out, err
}

// Replacement returns how far the latest Replace of a secret or config has come.
func (c *Control) Replacement(ctx context.Context, noun, ref string) (api.Replacement, error) {
	_, r, err := c.loadCurrentVersion(ctx, noun, ref, false)
	if err != nil {
		return api.Replacement{}, err
	}
	return r.Replacement, nil
}

// loadCurrentVersion finds a secret or config that may be replaced, with its record. If it has none, that is one of no change.
func (c *Control) loadCurrentVersion(ctx context.Context, noun, ref string, fresh bool) (contentVersion, *object.Replacement, error) {
	all, err := c.loadVersions(ctx, noun, fresh)
	if err != nil {
		return contentVersion{}, nil, err
	}

	name := ref
	if !slices.ContainsFunc(all, func(e contentVersion) bool { return e.spec.Name == ref }) {
		e, err := find(noun, all, ref, func(e contentVersion) string { return e.id }, func(e contentVersion) string { return e.spec.Name })
		if err != nil {
			return contentVersion{}, nil, cmp.Or(checkNotFromDeploy(noun, ref, all), err)
		}
		name = e.spec.Name
	}

	r := &object.Replacement{Noun: noun, Name: name}
	unchanged, err := store.GetJSON(ctx, c.Store, r.Key(), fresh, r)
	if err != nil {
		return contentVersion{}, nil, c.Cluster.Explain("read "+noun+" "+name, err)
	}
	r.Rev = unchanged.Rev

	i := slices.IndexFunc(all, func(e contentVersion) bool { return e.id == r.Current() })
	if i < 0 {
		i = slices.IndexFunc(all, func(e contentVersion) bool { return e.spec.Name == name })
		r.Replacement, r.Former = api.Replacement{ID: all[i].id, State: swarm.UpdateStateCompleted}, ""
	}
	return all[i], r, checkNotFromDeploy(noun, name, all[i:i+1])
}

// checkNotFromDeploy refuses what a deploy has made, which the next one would undo. A user may know it by its name in the files.
func checkNotFromDeploy(noun, ref string, all []contentVersion) error {
	for _, e := range all {
		stack, name := e.spec.Labels[api.LabelStack], e.spec.Name
		declared := name[:max(0, strings.LastIndex(name, "."))] // without the hash of its content
		if e.spec.Labels[api.LabelDeploy] != "" && slices.Contains([]string{name, declared, strings.TrimPrefix(declared, stack+"_")}, ref) {
			return apierror.Conflict("%s %s comes from the files of %s: change its file or variable there, and run `minictl deploy`", noun, ref, stack)
		}
	}
	return nil
}

// servicesUsing returns the services that have any edition of r's name, sorted.
func servicesUsing(r *object.Replacement, all []*object.Service) []*object.Service {
	users := slices.DeleteFunc(slices.Clone(all), func(s *object.Service) bool {
		return len(referencedIDs(r.Noun, s.Spec.TaskTemplate.ContainerSpec)[r.Name]) == 0
	})
	slices.SortFunc(users, func(a, b *object.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	return users
}

func hasCurrentVersion(s *object.Service, r *object.Replacement) bool {
	ids := referencedIDs(r.Noun, s.Spec.TaskTemplate.ContainerSpec)[r.Name]
	return !slices.ContainsFunc(ids, func(id *string) bool { return *id != r.Current() })
}

func serviceNames(services []*object.Service) (names []string) {
	for _, s := range services {
		names = append(names, s.Spec.Name)
	}
	return names
}
