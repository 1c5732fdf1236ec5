package certs

import (
	"encoding/json"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/access"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The store keys of the ACME account and of the cluster's own CA. Both hold signing keys, so no worker may read them.
const (
	keyIssuers   = "edge-issuer/"
	keyAccount   = keyIssuers + "acme"
	keyClusterCA = keyIssuers + "cluster"
)

// Kinds declares the key prefixes that HTTPS uses in the cluster's store: who may read and write each, and how
// backups and recovery treat it. Managers have the whole store. Workers are less trusted, and read a filtered view.
func Kinds() kinds.Table {
	newKind := func(prefix, noun string, rule authz.Rule) kinds.Kind {
		// Only managers may write.
		rule.Manager = authz.Always
		rule.Worker = authz.Never
		return kinds.Kind{
			Key:      prefix,
			Noun:     noun,
			Access:   rule,
			Backup:   kinds.Saved,
			Takeover: kinds.Dropped,
			Leave:    kinds.Discarded,
			Events:   kinds.Silent,
		}
	}

	return kinds.Table{
		newKind(object.KeyACMEPrefix, "ACME option", authz.Rule{Read: authz.Hidden}),
		// The settings need no filter of their own: filterForWorker returns them together with the certificates.
		newKind(object.KeyEdgePrefix, "HTTPS setting", authz.Rule{Read: authz.Filtered}),
		newKind(keyIssuers, "certificate issuer", authz.Rule{Read: authz.Hidden}),
		newKind(object.KeyCertificate, "certificate", authz.Rule{
			Read:   authz.Filtered,
			Filter: filterForWorker,
			Reads:  []string{object.KeyEdge, object.KeyCertificate, keyspace.SpecPrefix},
		}),
	}
}

// filterForWorker returns the values that one worker may read: the settings that a reverse proxy needs and, if the
// worker should run a proxy, the certificates with their private keys.
func filterForWorker(view *authz.View) []store.Pair {
	var visible []store.Pair

	var settings object.Edge
	for _, pair := range view.Range(object.KeyEdge) {
		if err := json.Unmarshal(pair.Value, &settings); err != nil {
			return nil // the settings might exclude workers, so hand out no private key
		}
		pair.Value, _ = json.Marshal(object.Edge{ // cannot fail
			EdgeSettings: api.EdgeSettings{
				TrustedProxies: settings.TrustedProxies,
				AccessLog:      settings.AccessLog,
				ManagersOnly:   settings.ManagersOnly,
			},
			Thumbprint:  settings.Thumbprint,
			Maintenance: settings.Maintenance,
		})
		visible = append(visible, pair)
	}

	if !access.RunsProxy(view) {
		return visible
	}

	for _, pair := range view.Range(object.KeyCertificate) {
		var cert object.Certificate
		if err := json.Unmarshal(pair.Value, &cert); err != nil || len(cert.Sealed) == 0 {
			continue // damaged, or not issued yet
		}

		// The private key is encrypted for the managers. Encrypt it for this worker instead.
		sealedKey, ok := view.Reseal(cert.Sealed)
		if !ok {
			continue
		}
		workerCert := object.Certificate{Name: cert.Name, Issuer: cert.Issuer, Chain: cert.Chain, Sealed: sealedKey}
		pair.Value, _ = json.Marshal(workerCert) // cannot fail
		visible = append(visible, pair)
	}
	return visible
}
