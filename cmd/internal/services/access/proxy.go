package access

import (
	"encoding/json"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// RunsProxy reports whether both the cluster's settings and the worker's node labels let the worker answer for routes. An
// unreadable value might exclude the worker, and so counts as no.
func RunsProxy(v *authz.View) bool {
	settings, hasSettings := decodeOptional[object.Edge](v.Range(object.KeyEdge))
	spec, hasSpec := decodeOptional[node.Spec](v.Range(node.SpecKey(v.Worker)))
	return hasSettings && hasSpec && settings.Serves(true, spec.Labels)
}

// showEdgeLabels returns the specs of the other hosts, cut down to the label that gives a worker a proxy. A worker needs it to admit
// other workers' proxies to the edge network. Its own spec it reads whole.
func showEdgeLabels(v *authz.View) []store.Pair {
	var outlines []store.Pair
	for _, pair := range v.Range(keyspace.SpecPrefix) {
		var spec node.Spec
		if v.IsReadableAsStored(pair.Key) || json.Unmarshal(pair.Value, &spec) != nil {
			continue
		}

		if value, isLabelled := spec.Labels[api.LabelEdge]; isLabelled {
			outlines = append(outlines, with(pair, node.Spec{Labels: map[string]string{api.LabelEdge: value}}))
		}
	}
	return outlines
}

// decodeOptional decodes the value of a key. A missing key yields the zero value.
func decodeOptional[T any](pairs []store.Pair) (value T, ok bool) {
	ok = len(pairs) == 0 || json.Unmarshal(pairs[0].Value, &value) == nil
	return value, ok
}

// routeFiles is what the filter decodes of a service to learn the names of the secrets and configs that a proxy needs.
type routeFiles struct{ secrets, configs []string }

// UnmarshalJSON reads a stored service.
func (r *routeFiles) UnmarshalJSON(text []byte) error {
	var service object.Service
	err := json.Unmarshal(text, &service)
	r.secrets = routing.PasswordSecrets(service.Spec)
	r.configs = routing.Configs(service.Spec)
	return err
}

// version is what the filter decodes of a secret or a config.
type version struct {
	ID   string            `json:"id"`
	Spec swarm.Annotations `json:"spec"`
}

// showRouteFiles adds the passwords and error pages of routes to the needs of a worker that runs a proxy. It returns the records
// that say which versions are current, since a task of the worker may have an older version.
func (f *filter) showRouteFiles(v *authz.View, n needs) []store.Pair {
	secrets := map[string]bool{}
	configs := map[string]bool{}
	for _, service := range f.routeFiles.decode(v.Range(object.KeyService)) {
		for _, name := range service.value.secrets {
			secrets[name] = true
		}
		for _, name := range service.value.configs {
			configs[name] = true
		}
	}
	if len(secrets)+len(configs) == 0 || !RunsProxy(v) {
		return nil
	}

	records := addCurrentVersions(v, "secret", secrets, f.secrets.decode(v.Range(object.KeySecret)), n.secrets)
	return append(records, addCurrentVersions(v, "config", configs, f.configs.decode(v.Range(object.KeyConfig)), n.configs)...)
}

// addCurrentVersions adds the ID of each name's current version to needed, and returns the outlines of the names' replacements.
func addCurrentVersions(v *authz.View, noun string, names map[string]bool, all []*decoded[version], needed map[string]bool) []store.Pair {
	idsByName := map[string][]string{}
	for _, stored := range all {
		if name := stored.value.Spec.Name; names[name] {
			idsByName[name] = append(idsByName[name], stored.value.ID)
		}
	}

	var outlines []store.Pair
	for name, ids := range idsByName {
		outline := object.Replacement{Noun: noun, Name: name}
		pairs := v.Range(outline.Key())
		record, ok := decodeOptional[*object.Replacement](pairs)
		if !ok {
			continue
		}

		outline.Replacement = api.Replacement{ID: object.CurrentVersion(ids, record), State: swarm.UpdateStateCompleted}
		needed[outline.ID] = true
		if record != nil {
			outlines = append(outlines, with(pairs[0], outline))
		}
	}
	return outlines
}
