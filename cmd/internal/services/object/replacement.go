package object

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// KeyReplacement, followed by "secret/" or "config/" and a name, holds a Replacement. Only managers see it.
const KeyReplacement = "replacement/"

// Replacement is the latest change of a secret's or a config's content.
//
// An object's content never changes, because a replica must find its own again after a reboot. So new content is another object of
// the same name, an edition, and this record says which one the name stands for. The API writes it with the new edition, and the
// leader from then on.
type Replacement struct {
	api.Replacement

	Noun string // secret or config
	Name string
	// Former is the edition that a failure goes back to.
	Former string
	// Begun holds the IDs of the services that were given the Current edition.
	Begun []string `json:",omitempty"`

	Rev store.Revision `json:"-"` // of the key
}

// Key returns the record's key.
func (r *Replacement) Key() string { return KeyReplacement + r.Noun + "/" + r.Name }

// Current returns the ID of the edition that the name stands for.
func (r *Replacement) Current() string {
	if r.State == swarm.UpdateStateUpdating || r.State == swarm.UpdateStateCompleted {
		return r.ID
	}
	return r.Former
}

// Replacements returns all records.
func Replacements(ctx context.Context, s store.Store, fresh bool) ([]*Replacement, error) {
	return list(ctx, s, KeyReplacement, fresh, func(v *Replacement, p store.Pair) { v.Rev = p.Rev })
}

// Secrets returns the current edition of each secret.
func Secrets(ctx context.Context, s store.Store, fresh bool) ([]*Secret, error) {
	return current(ctx, s, fresh, SecretVersions, func(v *Secret) (id, name string) { return v.ID, v.Spec.Name })
}

// Configs returns the current edition of each config, with its data.
func Configs(ctx context.Context, s store.Store, fresh bool) ([]*Config, error) {
	return current(ctx, s, fresh, ConfigVersions, func(v *Config) (id, name string) { return v.ID, v.Spec.Name })
}

func current[T any](
	ctx context.Context, s store.Store, fresh bool,
	read func(context.Context, store.Store, bool) ([]*T, error), of func(*T) (id, name string),
) ([]*T, error) {
	all, err := read(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	names, taken := map[string]string{}, map[string]bool{}
	for _, v := range all {
		id, name := of(v)
		names[id], taken[name] = name, true
	}
	if len(taken) == len(all) {
		return all, nil
	}

	records, err := Replacements(ctx, s, fresh)
	for _, r := range records {
		keep := r.Current()
		if names[keep] == "" { // it was made after the first read
			keep = r.Former
		}
		all = slices.DeleteFunc(all, func(v *T) bool { id, name := of(v); return name == names[keep] && name != "" && id != keep })
	}
	return all, err
}
