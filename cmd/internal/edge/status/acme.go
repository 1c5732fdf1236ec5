package status

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const maxDNSDomains = 100

// wordPattern matches a key ID or the name of a profile.
var wordPattern = regexp.MustCompile(`^[!-~]{0,256}$`)

// normalizeACME validates the options, and returns them in the form in which they are stored.
func normalizeACME(in api.ACMEOptions) (api.ACMEOptions, error) {
	out := in
	out.DNS = nil
	switch {
	case len(in.DNS) > maxDNSDomains:
		return out, fmt.Errorf("at most %d domains can have DNS challenges, not %d", maxDNSDomains, len(in.DNS))
	case !wordPattern.MatchString(in.Profile):
		return out, errors.New("invalid --acme-profile: want a name such as shortlived")
	case !wordPattern.MatchString(in.EABKeyID) || (in.EABKeyID == "") != (in.EABSecret == ""):
		return out, errors.New("invalid --acme-eab: want KEYID,secret=SECRET")
	}

	for _, given := range in.DNS {
		domain, err := given.Normalize()
		if err != nil {
			return out, fmt.Errorf("invalid --acme-dns-add: %w", err)
		}
		if domain.TTL != 0 {
			return out, errors.New("invalid --acme-dns-add: ttl= is only for --dns-add")
		}
		if listed, _ := out.DNSDomainOf(domain.Name); listed.Name == domain.Name {
			return out, fmt.Errorf("invalid --acme-dns-add: %s is listed twice", domain.Name)
		}
		out.DNS = append(out.DNS, domain)
	}
	slices.SortFunc(out.DNS, func(a, b api.DNSDomain) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// prepareACME validates the options, and tries what is new in them. It returns the transaction that stores them, on
// the condition that the newly named secrets still exist. The transaction is empty if nothing changes.
func (b *Backend) prepareACME(ctx context.Context, given api.ACMEOptions) (store.Txn, error) {
	options, err := normalizeACME(given)
	if err != nil {
		return store.Txn{}, apierror.Invalid("%v", err)
	}
	stored, secrets, err := b.loadACME(ctx)
	if err != nil {
		return store.Txn{}, b.Quorum.Explain(changeSettings, err)
	}
	if options.Equal(stored) {
		return store.Txn{}, nil
	}
	if options.Equal(api.ACMEOptions{}) {
		return store.Txn{Then: []store.Op{{Key: object.KeyACME, Delete: true}}}, nil
	}

	reader := &secretReader{sealer: b.Sealer, all: secrets}
	if options.EABSecret != "" && options.EABSecret != stored.EABSecret {
		if err := checkEABSecret(options.EABSecret, reader); err != nil {
			return store.Txn{}, apierror.Invalid("invalid --acme-eab: %v", err)
		}
	}
	for _, domain := range options.DNS {
		if slices.Contains(stored.DNS, domain) {
			continue
		}
		if err := b.checkDNSDomain(ctx, domain, options, reader); err != nil {
			return store.Txn{}, apierror.Invalid("set up DNS challenges for %s: %s", domain.Name, sanitize.Line(err.Error()))
		}
	}
	return store.JSONTxn(reader.unchanged, map[string]any{object.KeyACME: options})
}

// loadACME reads the stored options and all secrets from the leader.
func (b *Backend) loadACME(ctx context.Context) (api.ACMEOptions, []*object.Secret, error) {
	ctx, cancel := b.Quorum.WithLeader(ctx)
	defer cancel()

	options, _, err := object.ReadACME(ctx, b.Store, true)
	if err != nil {
		return options, nil, err
	}
	secrets, err := object.Secrets(ctx, b.Store, true)
	return options, secrets, err
}

func checkEABSecret(name string, secrets *secretReader) error {
	content, err := secrets.read(name)
	if err != nil {
		return err
	}
	if _, err := certs.ParseEABKey(content); err != nil {
		return fmt.Errorf("secret %s: %w", name, err)
	}
	return nil
}

// checkDNSDomain adds and removes the TXT record that a challenge for the domain's own name would need.
func (b *Backend) checkDNSDomain(ctx context.Context, domain api.DNSDomain, options api.ACMEOptions, secrets *secretReader) error {
	if _, err := secrets.read(domain.Secret); err != nil {
		return err
	}
	record, err := b.DNS.Locate(ctx, domain.Name, options)
	if err != nil {
		return err
	}
	content, err := secrets.read(record.Domain.Secret) // a CNAME record may have led into another domain
	if err != nil {
		return err
	}
	return b.DNS.Check(ctx, record, content)
}

// secretReader decrypts secrets by name.
type secretReader struct {
	sealer    certs.Sealer
	all       []*object.Secret
	unchanged []store.Cond // hold while the secrets that were read stay as they are
}

func (r *secretReader) read(name string) ([]byte, error) {
	i := slices.IndexFunc(r.all, func(s *object.Secret) bool { return s.Spec.Name == name })
	if i < 0 {
		// The name is not repeated, because the user may have typed the token in its place.
		return nil, errors.New("no secret has the name after secret=: run `minictl secret create NAME FILE` first")
	}

	secret := r.all[i]
	if cond := (store.Cond{Key: object.KeySecret + secret.ID, Rev: secret.Rev}); !slices.Contains(r.unchanged, cond) {
		r.unchanged = append(r.unchanged, cond)
	}
	return r.sealer.Open(secret.Sealed)
}

// TryACMESecret reports why no certificate could be ordered with a secret's new content. It returns nil if the content
// works, or if no DNS provider uses the secret.
func (b *Backend) TryACMESecret(ctx context.Context, name string, content []byte) error {
	options, _, err := object.ReadACME(ctx, b.Store, false)
	if err != nil {
		return err
	}
	for _, domain := range options.DNS {
		if domain.Secret != name {
			continue
		}
		record, err := b.DNS.Locate(ctx, domain.Name, options)
		if err == nil && record.Domain.Secret == name {
			err = b.DNS.Check(ctx, record, content)
		}
		if err != nil {
			return fmt.Errorf("DNS challenges for %s now fail: %s", domain.Name, sanitize.Line(err.Error()))
		}
	}
	return nil
}
