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

// Replace begins a `secret update` or `config update`; noun is "secret" or "config". It stores the new content as another
// version under the same name, together with a record of the replacement. The leader then updates the services; see
// stack.UpdateContents. A replacement that is still under way is superseded.
func (c Contents) Replace(ctx context.Context, noun, ref string, data []byte) (api.Replacement, error) {
	var (
		result   api.Replacement
		warnings []string
	)
	id := object.NewID()
	baseline := c.baselineForReplacement(ctx, noun, ref)
	_, err := c.records.commit(ctx, "update "+noun+" "+ref, func(ctx context.Context, fresh bool) (store.Txn, error) {
		current, record, err := c.loadCurrentVersion(ctx, noun, ref, fresh)
		if err != nil {
			return store.Txn{}, err
		}
		services, err := serviceKind.all(ctx, c.records, fresh)
		if err != nil {
			return store.Txn{}, err
		}

		if noun == nounSecret {
			if err := checkPasswords(record.Name, data, services...); err != nil {
				return store.Txn{}, err
			}
			warnings = c.uncertified(ctx, record.Name, data, services)
		}

		txn := store.Txn{If: []store.Cond{{Key: record.Key(), Rev: record.Rev}}}
		users := servicesUsing(record, services)
		sameContent := c.hasContent(noun, current, data)
		someUserIsBehind := slices.ContainsFunc(users, func(s *object.Service) bool { return !record.IsCurrentIn(s.Spec) })
		switch {
		case sameContent && record.State == swarm.UpdateStateUpdating:
			// The user repeats the command to wait for the replacement that is under way.
			result = withProgress(record, users)
			return txn, nil
		case sameContent && record.State == swarm.UpdateStatePaused:
			record.State, record.Error = swarm.UpdateStateUpdating, ""
			result = withProgress(record, users)
			return record.SaveTxn()
		case sameContent && !someUserIsBehind:
			// There is nothing to do, which the empty ID tells the client.
			result = api.Replacement{State: swarm.UpdateStateCompleted}
			return txn, nil
		case record.State != swarm.UpdateStateUpdating:
			// A replacement that supersedes an unfinished one leaves Former alone, so that a failure goes back to the
			// content before both.
			record.Former = current.id
		}

		spec := current.spec
		spec.Data = data
		spec.Labels = maps.Clone(spec.Labels)
		if len(data) > 0 {
			delete(spec.Labels, api.LabelEmpty)
		}
		ops, err := c.putVersionOps(noun, id, spec)
		if err != nil {
			return store.Txn{}, err
		}

		result = api.Replacement{ID: id, State: swarm.UpdateStateUpdating, Services: serviceNames(users), Pending: serviceNames(users)}
		record.Replacement = result
		record.Pending = nil // see withProgress
		record.Operation = ""
		record.Baseline = baseline
		record.Change = new(api.NewStackChange(ctx, "update "+noun+" "+record.Name))
		op, err := object.Put(record.Key(), record)
		txn.Then = append(ops, op)
		return txn, err
	})
	if err != nil {
		return api.Replacement{}, err
	}

	result.Warnings = append(warnings, c.acmeWarnings(ctx, noun, ref, data)...)
	return result, nil
}

// Replacement returns how far the latest Replace of a secret or config has come.
func (c Contents) Replacement(ctx context.Context, noun, ref string) (api.Replacement, error) {
	_, record, err := c.loadCurrentVersion(ctx, noun, ref, false)
	if err != nil {
		return api.Replacement{}, err
	}
	services, err := serviceKind.all(ctx, c.records, false)
	return withProgress(record, servicesUsing(record, services)), err
}

// withProgress returns a replacement with the names of its users that have yet to finish their updates.
func withProgress(record *object.Replacement, users []*object.Service) api.Replacement {
	result := record.Replacement
	result.Pending = nil
	for _, s := range users {
		isDone := record.IsCurrentIn(s.Spec) && !unfinished(s.Update)
		if !isDone && record.State != swarm.UpdateStateCompleted {
			result.Pending = append(result.Pending, s.Spec.Name)
		}
	}
	return result
}

// loadCurrentVersion returns the version that a secret's or config's name stands for, and the record of its latest
// replacement. It fails if the content may not be replaced.
func (c Contents) loadCurrentVersion(ctx context.Context, noun, ref string, fresh bool) (contentVersion, *object.Replacement, error) {
	all, err := c.records.loadVersions(ctx, noun, fresh)
	if err != nil {
		return contentVersion{}, nil, err
	}

	name, err := resolveContentName(noun, ref, all)
	if err != nil {
		return contentVersion{}, nil, err
	}

	record := &object.Replacement{Noun: noun, Name: name}
	stored, err := store.GetJSON(ctx, c.records.store, record.Key(), fresh, record)
	if err != nil {
		return contentVersion{}, nil, c.records.cluster.Explain("read "+noun+" "+name, err)
	}
	record.Rev = stored.Rev

	i := slices.IndexFunc(all, func(v contentVersion) bool { return v.id == record.Current() })
	if i < 0 {
		// The content has never been replaced. Describe its only version as a completed replacement.
		i = slices.IndexFunc(all, func(v contentVersion) bool { return v.spec.Name == name })
		record.Replacement = api.Replacement{ID: all[i].id, State: swarm.UpdateStateCompleted}
		record.Former = ""
	}
	return all[i], record, checkNotFromDeploy(noun, name, all[i:i+1])
}

// resolveContentName returns the name of the secret or config that ref stands for. ref is a name, an ID or a prefix of an ID.
func resolveContentName(noun, ref string, versions []contentVersion) (string, error) {
	if slices.ContainsFunc(versions, func(v contentVersion) bool { return v.spec.Name == ref }) {
		return ref, nil // several versions may share the name
	}

	idOf := func(v contentVersion) string { return v.id }
	nameOf := func(v contentVersion) string { return v.spec.Name }
	version, err := find(noun, versions, ref, idOf, nameOf)
	if err != nil {
		// The user may have typed the name from a compose file, for which "not found" would be misleading.
		if refusal := checkNotFromDeploy(noun, ref, versions); refusal != nil {
			return "", refusal
		}
		return "", err
	}
	return version.spec.Name, nil
}

// checkNotFromDeploy returns an error if ref names a secret or config that `minictl deploy` has created. The next deploy would
// undo a change to its content.
func checkNotFromDeploy(noun, ref string, versions []contentVersion) error {
	for _, version := range versions {
		if !api.IsDeployedFile(version.spec.Labels) {
			continue
		}

		// A deploy stores the compose file's NAME as STACK_NAME.HASH.
		stack := version.spec.Labels[api.LabelStack]
		fullName := version.spec.Name
		withoutHash := fullName[:max(0, strings.LastIndex(fullName, "."))]
		nameInFile := strings.TrimPrefix(withoutHash, stack+"_")
		if ref == fullName || ref == withoutHash || ref == nameInFile {
			return apierror.Conflict(
				"%s %s comes from the files of %s: change its file or variable there, and run `minictl deploy`", noun, ref, stack)
		}
	}
	return nil
}

// servicesUsing returns the services that use any version of the record's secret or config, sorted by name.
func servicesUsing(record *object.Replacement, all []*object.Service) []*object.Service {
	users := slices.DeleteFunc(slices.Clone(all), func(s *object.Service) bool { return !record.IsUsedBy(s.Spec) })
	slices.SortFunc(users, func(a, b *object.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	return users
}

func serviceNames(services []*object.Service) (names []string) {
	for _, s := range services {
		names = append(names, s.Spec.Name)
	}
	return names
}
