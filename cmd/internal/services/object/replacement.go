package object

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// KeyReplacement, followed by "secret/" or "config/" and a name, holds a Replacement. A worker sees at most
// which version is current.
const KeyReplacement = "replacement/"

// Replacement records the latest `secret update` or `config update` of one name.
//
// A stored secret or config never changes, because a replica must find the same content again after a reboot. So new content
// is stored as another object with the same name and a new ID, called a version. This record says which version the name stands
// for. The API writes the record together with the new version, and the leader updates it from then on.
type Replacement struct {
	api.Replacement

	Noun string // secret or config
	Name string
	// Former is the ID of the version that a rollback restores.
	Former string
	// Operation is the ID of the latest operation that gives the Current version to services, until that has reported its outcome.
	Operation string `json:",omitempty"`
	// Baseline has the routes of the services that answered before the replacement.
	Baseline map[string]RouteAnswer `json:"RouteAnswers,omitempty"`
	// Change goes into the journals of the stacks that are left with the new content at the end. It may be nil.
	Change *api.StackChange `json:",omitempty"`

	Rev store.Revision `json:"-"` // of the key
}

// Key returns the record's key.
func (r *Replacement) Key() string { return KeyReplacement + r.Noun + "/" + r.Name }

// Current returns the ID of the version that the name stands for: the new version, unless a rollback has begun.
func (r *Replacement) Current() string {
	if r.State == swarm.UpdateStateUpdating || r.State == swarm.UpdateStatePaused || r.State == swarm.UpdateStateCompleted {
		return r.ID
	}
	return r.Former
}

// IsRollingBack reports whether the services are getting the Former version again.
func (r *Replacement) IsRollingBack() bool { return r.State == swarm.UpdateStateRollbackStarted }

// SaveTxn returns the transaction that stores the record, unless that has changed since it was read.
func (r *Replacement) SaveTxn() (store.Txn, error) {
	put, err := Put(r.Key(), r)
	return store.Txn{If: []store.Cond{{Key: r.Key(), Rev: r.Rev}}, Then: []store.Op{put}}, err
}

// IsUsedBy reports whether a spec uses any version of the secret or config.
func (r *Replacement) IsUsedBy(spec swarm.ServiceSpec) bool {
	return len(ReferencedIDs(r.Noun, spec.TaskTemplate.ContainerSpec)[r.Name]) > 0
}

// IsCurrentIn reports whether a spec uses no other version than the current one.
func (r *Replacement) IsCurrentIn(spec swarm.ServiceSpec) bool {
	ids := ReferencedIDs(r.Noun, spec.TaskTemplate.ContainerSpec)[r.Name]
	return !slices.ContainsFunc(ids, func(id *string) bool { return *id != r.Current() })
}

// AppliedTo returns a copy of a spec that uses the current version.
func (r *Replacement) AppliedTo(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec = api.CloneSpec(spec)
	for _, id := range ReferencedIDs(r.Noun, spec.TaskTemplate.ContainerSpec)[r.Name] {
		*id = r.Current()
	}
	return spec
}

// ReferencedIDs returns the version IDs that a spec refers to, by the secret's or config's name. The pointers lead into
// the spec, so that the caller can change the IDs.
func ReferencedIDs(noun string, spec *swarm.ContainerSpec) map[string][]*string {
	out := map[string][]*string{}
	switch {
	case spec == nil:
	case noun == "config":
		for _, ref := range spec.Configs {
			out[ref.ConfigName] = append(out[ref.ConfigName], &ref.ConfigID)
		}
	default:
		for _, ref := range spec.Secrets {
			out[ref.SecretName] = append(out[ref.SecretName], &ref.SecretID)
		}
	}
	return out
}

// CurrentVersion returns the ID that the name of a secret or config stands for, given the IDs of the name's versions. record is
// nil if the content has never been replaced. Without versions, the result is "".
func CurrentVersion(ids []string, record *Replacement) string {
	switch {
	case len(ids) == 0:
		return ""
	case record != nil && slices.Contains(ids, record.Current()):
		return record.Current()
	}
	return slices.Min(ids)
}

// Replacements returns all records.
func Replacements(ctx context.Context, s store.Store, fresh bool) ([]*Replacement, error) {
	return list(ctx, s, KeyReplacement, fresh, func(v *Replacement, p store.Pair) { v.Rev = p.Rev })
}

// Secrets returns the current version of each secret.
func Secrets(ctx context.Context, s store.Store, fresh bool) ([]*Secret, error) {
	return listCurrentVersions(ctx, s, fresh, SecretVersions, func(v *Secret) (id, name string) { return v.ID, v.Spec.Name })
}

// Configs returns the current version of each config, with its data.
func Configs(ctx context.Context, s store.Store, fresh bool) ([]*Config, error) {
	return listCurrentVersions(ctx, s, fresh, ConfigVersions, func(v *Config) (id, name string) { return v.ID, v.Spec.Name })
}

// listCurrentVersions lists all versions of the secrets or of the configs, and keeps the current version of each name.
func listCurrentVersions[T any](
	ctx context.Context, s store.Store, fresh bool,
	listVersions func(context.Context, store.Store, bool) ([]*T, error), identify func(*T) (id, name string),
) ([]*T, error) {
	versions, err := listVersions(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	nameByID := map[string]string{}
	distinctNames := map[string]bool{}
	for _, version := range versions {
		id, name := identify(version)
		nameByID[id] = name
		distinctNames[name] = true
	}
	if len(distinctNames) == len(versions) {
		return versions, nil // no name has several versions, so the records are not needed
	}

	records, err := Replacements(ctx, s, fresh)
	for _, record := range records {
		currentID := record.Current()
		if nameByID[currentID] == "" {
			currentID = record.Former // the new version was stored after the versions were listed
		}
		if nameByID[currentID] == "" {
			continue // the record is about none of these versions, such as a config's record in a list of secrets
		}
		versions = slices.DeleteFunc(versions, func(version *T) bool {
			id, name := identify(version)
			return name == nameByID[currentID] && id != currentID
		})
	}
	return versions, err
}

// IsStuck reports whether a service has not managed its update to the current version. The others get that version all the same.
func (r *Replacement) IsStuck() bool {
	if r.IsRollingBack() {
		return r.UndoError != ""
	}
	return r.Error != ""
}
