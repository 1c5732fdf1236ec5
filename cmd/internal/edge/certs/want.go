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

// want is what a name's routes ask for. It is zero for a name without one.
type want struct {
	issuer    api.Issuer
	cert, key string // the secrets' names

	// source tells a certificate that will do from one that must be replaced: the directory's URL, or the secrets' editions.
	source string
	// id also changes with each setting that may turn a failure into a success.
	id string
}

// routed is a service's routes.
type routed struct {
	service *object.Service
	routes  []api.Route
}

// wants returns those of all names. If a name's routes disagree, a secret goes first, and then the oldest service.
func wants(services map[string]routed, s api.EdgeSettings, secrets map[string]*object.Secret) map[string]want {
	oldest := func(a, b routed) int { return object.Senior(a.service, b.service) }
	account := accountID(s)

	out := map[string]want{}
	for _, v := range slices.SortedFunc(maps.Values(services), oldest) {
		for _, r := range v.routes {
			if other, taken := out[r.Host]; r.Plain || taken && (other.cert != "" || r.Cert == "") {
				continue
			}

			w := want{issuer: r.Issuer, cert: r.Cert, key: r.Key, source: string(r.Issuer)}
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

// accountID stands for the settings that concern the CA.
func accountID(s api.EdgeSettings) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", Directory(s), s.ACMEEmail, s.ACMECA)))
}
