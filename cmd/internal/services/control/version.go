package control

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Secrets and configs share their code. A "noun" says which of the two is meant, in messages and in store keys.
const (
	nounSecret = "secret"
	nounConfig = "config"
)

// contentVersion is one stored secret or config. Its content never changes: `secret update` stores another version with
// the same name and a new ID, and an object.Replacement records which version is the current one.
type contentVersion struct {
	id   string
	spec swarm.ConfigSpec // a secret's Data is encrypted
}

// loadVersions returns all versions of all secrets, or of all configs.
func (r records) loadVersions(ctx context.Context, noun string, fresh bool) (out []contentVersion, err error) {
	if noun == nounConfig {
		var all []*object.Config
		all, err = object.ConfigVersions(ctx, r.store, fresh)
		for _, v := range all {
			out = append(out, contentVersion{v.ID, v.Spec})
		}
	} else {
		var all []*object.Secret
		all, err = object.SecretVersions(ctx, r.store, fresh)
		for _, v := range all {
			spec := swarm.ConfigSpec{Annotations: v.Spec.Annotations, Templating: v.Spec.Templating, Data: v.Sealed}
			out = append(out, contentVersion{v.ID, spec})
		}
	}

	if err != nil {
		return nil, r.cluster.Explain("read "+noun+"s", err)
	}
	return out, nil
}

// hasContent reports whether a version's content equals data. It is false for a secret that can no longer be decrypted.
func (c Contents) hasContent(noun string, version contentVersion, data []byte) bool {
	if noun == nounConfig {
		return bytes.Equal(version.spec.Data, data)
	}
	plain, err := c.sealer.Open(version.spec.Data)
	return err == nil && bytes.Equal(plain, data)
}

// putVersionOps validates a new secret or config, and returns the writes that store it. spec.Data is plain text.
func (c Contents) putVersionOps(noun, id string, spec swarm.ConfigSpec) ([]store.Op, error) {
	now := time.Now().UTC()
	if noun == nounConfig {
		if err := checkConfig(spec); err != nil {
			return nil, err
		}
		return object.PutConfig(&object.Config{ID: id, Created: now, Updated: now, Spec: spec})
	}

	secret := swarm.SecretSpec{Annotations: spec.Annotations, Templating: spec.Templating}
	if err := checkSecret(secret.Annotations, spec.Data); err != nil {
		return nil, err
	}
	sealed, err := c.sealer.Seal(spec.Data)
	if err != nil {
		return nil, err
	}

	op, err := object.Put(object.KeySecret+id, &object.Secret{ID: id, Created: now, Updated: now, Spec: secret, Sealed: sealed})
	return []store.Op{op}, err
}

// deleteVersionOps returns the writes that delete a version. A config's data has a key of its own.
func deleteVersionOps(noun, id string) []store.Op {
	if noun == nounConfig {
		return []store.Op{{Key: object.KeyConfig + id, Delete: true}, {Key: object.KeyConfigData + id, Delete: true}}
	}
	return []store.Op{{Key: object.KeySecret + id, Delete: true}}
}

// refersTo reports whether a spec uses the version with the given ID.
func refersTo(noun, id string, spec *swarm.ContainerSpec) bool {
	all := slices.Concat(slices.Collect(maps.Values(object.ReferencedIDs(noun, spec)))...)
	return slices.ContainsFunc(all, func(ref *string) bool { return *ref == id })
}

// checkReferences rejects references to missing secrets and configs.
func (c SpecChecker) checkReferences(ctx context.Context, spec *swarm.ContainerSpec, fresh bool) error {
	var secrets, configs []objectRef
	for _, ref := range spec.Secrets {
		secrets = append(secrets, objectRef{ref.SecretID, ref.SecretName})
	}
	for _, ref := range spec.Configs {
		configs = append(configs, objectRef{ref.ConfigID, ref.ConfigName})
	}

	// Old versions are accepted too, because a rollback may need one.
	secret := secretKind
	secret.read = object.SecretVersions
	config := configKind
	config.read = object.ConfigVersions

	if err := secret.checkExist(ctx, c.records, secrets, fresh); err != nil {
		return err
	}
	return config.checkExist(ctx, c.records, configs, fresh)
}
