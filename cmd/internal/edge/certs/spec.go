package certs

import (
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// certSpec describes the certificate that a domain name should have, according to its routes. The zero certSpec belongs to a name that
// has no HTTPS route.
type certSpec struct {
	issuer     api.Issuer
	certSecret string // the name of the secret with the certificate, for api.IssuerSecret
	keySecret  string // the name of the secret with the private key, if the key is not in certSecret

	// These fields are for api.IssuerACME.
	usesDNS bool   // the name gets DNS challenges instead of HTTP challenges
	profile string // the CA's profile, or "" for its default

	// source identifies where the certificate must come from. A stored certificate with another source is replaced.
	// For ACME it is the server's directory URL, or "" if a setting is missing. Otherwise it is the issuer, followed by
	// the IDs of the secrets, which change with their content.
	source string
	// id changes with source, and also with each setting that may turn a failure into a success. A new id resets the
	// name's backoff.
	id string
}

func (spec certSpec) hasRoute() bool { return spec.issuer != "" }

// usesACME reports whether the certificate must come from an ACME server, and the operator has configured one.
func (spec certSpec) usesACME() bool { return spec.issuer == api.IssuerACME && spec.source != "" }

// serviceRoutes is a service with the routes that were parsed from its labels.
type serviceRoutes struct {
	service *object.Service
	routes  []api.Route
}

// desiredSpecs returns the certSpec of each domain name that has an HTTPS route.
func desiredSpecs(services map[string]serviceRoutes, cfg config) map[string]certSpec {
	oldestFirst := func(a, b serviceRoutes) int { return object.CompareByCreation(a.service, b.service) }
	httpID := cfg.httpSpecID()
	dnsID := cfg.dnsSpecID()

	specs := map[string]certSpec{}
	for _, service := range slices.SortedFunc(maps.Values(services), oldestFirst) {
		for _, route := range service.routes {
			if route.Plain {
				continue // HTTP only
			}

			// If a name's routes disagree, a route that names a secret wins. Among equals, the oldest service wins.
			existing, exists := specs[route.Host]
			isFirstWithSecret := route.Cert != "" && existing.certSecret == ""
			if exists && !isFirstWithSecret {
				continue
			}

			spec := certSpec{issuer: route.Issuer, certSecret: route.Cert, keySecret: route.Key}
			if route.Issuer == api.IssuerACME {
				spec = cfg.acmeSpec(route.Host)
				spec.id = httpID
				if spec.usesDNS {
					spec.id = dnsID
				}
			} else {
				spec.source = localSource(route, cfg.secrets)
				spec.id = spec.source
			}
			specs[route.Host] = spec
		}
	}
	return specs
}

// localSource returns certSpec.source for a route that does not use ACME.
func localSource(route api.Route, secrets secretsByName) string {
	source := string(route.Issuer)
	for _, name := range route.Secrets() {
		source += " " + secrets.version(name)
	}
	return source
}
