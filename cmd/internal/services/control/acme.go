package control

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// checkNotUsedByEdge refuses the removal of a secret that is needed to order certificates, or to keep DNS records. Otherwise it
// returns a condition that holds while no certificate needs the secret.
func (c *Control) checkNotUsedByEdge(ctx context.Context, secret string, fresh bool) (store.Cond, error) {
	options, unchanged, err := object.ReadACME(ctx, c.Store, fresh)
	if err != nil {
		return store.Cond{}, c.Cluster.Explain("remove secret "+secret, err)
	}

	inUseFor := func(purpose, flag string) error {
		return rpcError(invalidArgument, "secret '%s' is in use for %s: run `minictl cluster update %s` first; %s",
			secret, purpose, flag, toReplace(nounSecret, secret))
	}
	if options.EABKeyID != "" && options.EABSecret == secret {
		return store.Cond{}, inUseFor("the account at the CA", "--acme-eab=")
	}
	for _, domain := range options.DNS {
		if domain.Secret == secret {
			return store.Cond{}, inUseFor("the DNS challenges of "+domain.Name, "--acme-dns-rm "+domain.Name)
		}
	}

	domains, err := object.DNSDomains(ctx, c.Store, fresh)
	if err != nil {
		return store.Cond{}, c.Cluster.Explain("remove secret "+secret, err)
	}
	for _, domain := range domains {
		if domain.Secret == secret {
			return store.Cond{}, inUseFor("the DNS records of "+domain.Name, "--dns-rm "+domain.Name)
		}
	}
	return unchanged, nil
}

// acmeWarnings warns if no certificate can be ordered with a secret's new content. That is no refusal, because the DNS
// provider may be unreachable only for the moment.
func (c *Control) acmeWarnings(ctx context.Context, noun, ref string, content []byte) []string {
	if noun != nounSecret || c.TryACMESecret == nil {
		return nil
	}
	secret, err := secretKind.one(ctx, c, ref)
	if err != nil {
		return nil // the secret has just been removed
	}
	if err := c.TryACMESecret(ctx, secret.Spec.Name, content); err != nil {
		return []string{err.Error()}
	}
	return nil
}
