package certs

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// config is what the operator has set for all domain names. It is replaced and never modified, so jobs can keep it.
type config struct {
	settings api.EdgeSettings
	options  api.ACMEOptions
	secrets  secretsByName
}

func loadConfig(ctx context.Context, s store.Store) (config, error) {
	edge, err := object.ReadEdge(ctx, s, false)
	if err != nil {
		return config{}, err
	}
	options, _, err := object.ReadACME(ctx, s, false)
	if err != nil {
		return config{}, err
	}
	secrets, err := object.Secrets(ctx, s, false)
	if err != nil {
		return config{}, fmt.Errorf("read the secrets: %w", err)
	}

	cfg := config{settings: edge.EdgeSettings, options: options, secrets: secretsByName{}}
	for _, secret := range secrets {
		cfg.secrets[secret.Spec.Name] = secret
	}
	return cfg, nil
}

// acmeSpec returns the certSpec, without its id, of a name whose routes ask for ACME.
func (c config) acmeSpec(name string) certSpec {
	spec := certSpec{issuer: api.IssuerACME, profile: c.options.Profile}
	_, spec.usesDNS = c.options.DNSDomainOf(name)
	if routing.MissingSetting(name, c.settings, c.options) == "" {
		spec.source = Directory(c.settings)
	}
	return spec
}

// accountID returns a short hash of the settings that concern the ACME server and the account there. It is stored, so
// changing its form resets all backoffs.
func (c config) accountID() string {
	text := fmt.Appendf(nil, "%q %q %q", Directory(c.settings), c.settings.ACMEEmail, c.settings.ACMECA)
	if c.options.EABKeyID != "" {
		text = fmt.Appendf(text, " %q %q", c.options.EABKeyID, c.secrets.version(c.options.EABSecret))
	}
	return shortHash(text)
}

// httpSpecID returns certSpec.id for the names that get HTTP challenges.
func (c config) httpSpecID() string { return c.accountID() + c.options.Profile }

// dnsSpecID returns certSpec.id for the names that get DNS challenges. It covers all domains, because a CNAME record may
// lead from one into another.
func (c config) dnsSpecID() string {
	text := []byte(c.httpSpecID())
	for _, domain := range c.options.DNS {
		text = fmt.Appendf(text, " %v %q", domain, c.secrets.version(domain.Secret))
	}
	return shortHash(text)
}

func shortHash(text []byte) string { return fmt.Sprintf("%.8x", sha256.Sum256(text)) }
