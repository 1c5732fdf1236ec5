package certs

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// certSpec is what a name's routes ask for. It is zero for a name without one.
type certSpec struct {
	issuer                api.Issuer
	certSecret, keySecret string // the secrets' names

	// source tells a certificate that will do from one that must be replaced: the directory's URL, or the secrets' editions.
	source string
	// id also changes with each setting that may turn a failure into a success.
	id string
}

// serviceRoutes is a service's routes.
type serviceRoutes struct {
	service *object.Service
	routes  []api.Route
}

// desiredSpecs returns those of all names. If a name's routes disagree, a secret goes first, and then the oldest service.
func desiredSpecs(services map[string]serviceRoutes, s api.EdgeSettings, secrets map[string]*object.Secret) map[string]certSpec {
	oldest := func(a, b serviceRoutes) int { return object.Senior(a.service, b.service) }
	account := acmeSettingsID(s)

	out := map[string]certSpec{}
	for _, v := range slices.SortedFunc(maps.Values(services), oldest) {
		for _, r := range v.routes {
			if other, taken := out[r.Host]; r.Plain || taken && (other.certSecret != "" || r.Cert == "") {
				continue
			}

			w := certSpec{issuer: r.Issuer, certSecret: r.Cert, keySecret: r.Key, source: string(r.Issuer)}
			for _, name := range r.Secrets() {
				w.source += " " + cmp.Or(secrets[name], &object.Secret{ID: name}).ID
			}
			if w.id = w.source; r.Issuer == api.IssuerACME {
				w.source, w.id = Directory(s), account
			}
			out[r.Host] = w
		}
	}
	return out
}

// acmeSettingsID stands for the settings that concern the CA.
func acmeSettingsID(s api.EdgeSettings) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", Directory(s), s.ACMEEmail, s.ACMECA)))
}
