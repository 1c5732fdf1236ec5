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

// The nouns of what has editions; see object.Replacement.
const (
	nounSecret = "secret"
	nounConfig = "config"
)

// contentVersion is a secret or a config.
type contentVersion struct {
	id   string
	spec swarm.ConfigSpec // a secret's Data is sealed
}

// loadVersions returns all that are stored of one noun, including those whose content was replaced.
func (c *Control) loadVersions(ctx context.Context, noun string, fresh bool) (out []contentVersion, err error) {
	if noun == nounConfig {
		var all []*object.Config
		all, err = object.ConfigVersions(ctx, c.Store, fresh)
		for _, v := range all {
			out = append(out, contentVersion{v.ID, v.Spec})
		}
	} else {
		var all []*object.Secret
		all, err = object.SecretVersions(ctx, c.Store, fresh)
		for _, v := range all {
			out = append(out, contentVersion{v.ID, swarm.ConfigSpec{Annotations: v.Spec.Annotations, Templating: v.Spec.Templating, Data: v.Sealed}})
		}
	}

	if err != nil {
		return nil, c.Cluster.Explain("read "+noun+"s", err)
	}
	return out, nil
}

// hasContent reports whether an edition has that content. A secret whose key is lost has none.
func (c *Control) hasContent(noun string, e contentVersion, data []byte) bool {
	if noun == nounConfig {
		return bytes.Equal(e.spec.Data, data)
	}
	plain, err := c.Sealer.Open(e.spec.Data)
	return err == nil && bytes.Equal(plain, data)
}

// putVersionOps returns the writes of a new secret or config, after checking it.
func (c *Control) putVersionOps(noun, id string, spec swarm.ConfigSpec) ([]store.Op, error) {
	now := time.Now().UTC()
	if noun == nounConfig {
		if err := c.checkConfig(spec); err != nil {
			return nil, err
		}
		return object.PutConfig(&object.Config{ID: id, Created: now, Updated: now, Spec: spec})
	}

	secret := swarm.SecretSpec{Annotations: spec.Annotations, Templating: spec.Templating}
	if err := c.checkSecret(secret.Annotations, spec.Data); err != nil {
		return nil, err
	}
	sealed, err := c.Sealer.Seal(spec.Data)
	if err != nil {
		return nil, err
	}

	op, err := object.Put(object.KeySecret+id, &object.Secret{ID: id, Created: now, Updated: now, Spec: secret, Sealed: sealed})
	return []store.Op{op}, err
}

func deleteVersionOps(noun, id string) []store.Op {
	if noun == nounConfig {
		return []store.Op{{Key: object.KeyConfig + id, Delete: true}, {Key: object.KeyConfigData + id, Delete: true}}
	}
	return []store.Op{{Key: object.KeySecret + id, Delete: true}}
}

// referencedIDs returns the IDs in a spec's referencedIDs to secrets or to configs, by name.
func referencedIDs(noun string, spec *swarm.ContainerSpec) map[string][]*string {
	out := map[string][]*string{}
	switch {
	case spec == nil:
	case noun == nounConfig:
		for _, r := range spec.Configs {
			out[r.ConfigName] = append(out[r.ConfigName], &r.ConfigID)
		}
	default:
		for _, r := range spec.Secrets {
			out[r.SecretName] = append(out[r.SecretName], &r.SecretID)
		}
	}
	return out
}

// refersTo reports whether a spec has an edition.
func refersTo(noun, id string, spec *swarm.ContainerSpec) bool {
	all := slices.Concat(slices.Collect(maps.Values(referencedIDs(noun, spec)))...)
	return slices.ContainsFunc(all, func(ref *string) bool { return *ref == id })
}

// withCurrentVersion returns a copy of a spec that has the edition which r's name stands for.
func withCurrentVersion(spec swarm.ServiceSpec, r *object.Replacement) swarm.ServiceSpec {
	c := *spec.TaskTemplate.ContainerSpec
	c.Secrets, c.Configs = cloneEach(c.Secrets), cloneEach(c.Configs)
	for _, id := range referencedIDs(r.Noun, &c)[r.Name] {
		*id = r.Current()
	}

	spec.TaskTemplate.ContainerSpec = &c
	return spec
}

func cloneEach[T any](all []*T) []*T {
	all = slices.Clone(all)
	for i, v := range all {
		all[i] = new(*v)
	}
	return all
}

// checkReferences rejects references to missing secrets and configs.
func (c *Control) checkReferences(ctx context.Context, spec *swarm.ContainerSpec, fresh bool) error {
	var secrets, configs []objectRef
	for _, r := range spec.Secrets {
		secrets = append(secrets, objectRef{r.SecretID, r.SecretName})
	}
	for _, r := range spec.Configs {
		configs = append(configs, objectRef{r.ConfigID, r.ConfigName})
	}

	secret, config := secretKind, configKind
	secret.read, config.read = object.SecretVersions, object.ConfigVersions // a rollback may need an earlier one
	if err := secret.checkExist(ctx, c, secrets, fresh); err != nil {
		return err
	}
	return config.checkExist(ctx, c, configs, fresh)
}
