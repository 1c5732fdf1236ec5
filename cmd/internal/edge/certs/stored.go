package certs

import (
	"encoding/json"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The keys of what signs. No worker sees them.
const (
	keyIssuers   = "edge-issuer/"
	keyAccount   = keyIssuers + "acme"
	keyAuthority = keyIssuers + "cluster"
)

// Sealer encrypts private keys for the store.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Kinds declares what the edge keeps in the cluster's store.
func Kinds() kinds.Table {
	kind := func(key, noun string, rule authz.Rule) kinds.Kind {
		rule.Manager, rule.Worker = authz.Always, authz.Never
		return kinds.Kind{
			Key: key, Noun: noun, Access: rule,
			Backup: kinds.Saved, Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent, Since: node.FeatureRoutes,
		}
	}

	return kinds.Table{
		kind(object.KeyEdgePrefix, "HTTPS setting", authz.Rule{Read: authz.Filtered}),
		kind(keyIssuers, "certificate issuer", authz.Rule{Read: authz.Hidden}),
		kind(object.KeyCertificate, "certificate", authz.Rule{
			Read: authz.Filtered, Filter: filterForWorker, Reads: []string{object.KeyEdge, object.KeyCertificate, keyspace.SpecPrefix},
		}),
	}
}

// filterForWorker returns what a worker gets: the settings that a proxy needs and, while it has one, the certificates. What cannot be read
// gives it no key.
func filterForWorker(v *authz.View) (out []store.Pair) {
	add := func(p store.Pair, value any) {
		p.Value, _ = json.Marshal(value) // it was decoded
		out = append(out, p)
	}

	var e object.Edge
	for _, p := range v.Range(object.KeyEdge) {
		if json.Unmarshal(p.Value, &e) != nil {
			return nil
		}
		add(p, object.Edge{
			EdgeSettings: api.EdgeSettings{TrustedProxies: e.TrustedProxies, AccessLog: e.AccessLog, ManagersOnly: e.ManagersOnly},
			Thumbprint:   e.Thumbprint,
		})
	}

	var spec node.Spec
	if p := v.Range(node.SpecKey(v.Worker)); len(p) == 1 && json.Unmarshal(p[0].Value, &spec) != nil || !e.Serves(true, spec.Labels) {
		return out
	}

	for _, p := range v.Range(object.KeyCertificate) {
		var c object.Certificate
		if json.Unmarshal(p.Value, &c) != nil || len(c.Sealed) == 0 {
			continue
		}
		if sealed, ok := v.Reseal(c.Sealed); ok {
			add(p, object.Certificate{Name: c.Name, Issuer: c.Issuer, Chain: c.Chain, Sealed: sealed})
		}
	}
	return out
}
