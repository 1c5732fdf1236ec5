package status

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/textfile"
)

// The limits of the settings.
const (
	maxEmailLength    = 254
	maxURLLength      = 2000
	maxRoots          = 20
	maxTrustedProxies = 1000
)

// changeSettings names the operation in errors.
const changeSettings = "change the settings for routes"

// EdgeSettings returns the cluster-wide settings for the reverse proxies and their certificates.
func (b *Backend) EdgeSettings(ctx context.Context) (api.EdgeSettings, error) {
	stored, err := object.ReadEdge(ctx, b.Store, false)
	if err != nil {
		return api.EdgeSettings{}, err
	}
	options, _, err := object.ReadACME(ctx, b.Store, false)
	stored.ACME = &options
	return stored.EdgeSettings, err
}

// EdgeUpdate validates and stores the settings. It returns a conflict if settings.Version is not the stored version.
func (b *Backend) EdgeUpdate(ctx context.Context, settings api.EdgeSettings) error {
	normalized, err := normalizeSettings(settings)
	if err != nil {
		return apierror.Invalid("%v", err)
	}

	var acmeTxn store.Txn
	if settings.ACME != nil {
		if acmeTxn, err = b.prepareACME(ctx, *settings.ACME); err != nil {
			return err
		}
	}

	ctx, cancel := b.Quorum.WithLeader(ctx)
	defer cancel()

	stored, err := object.ReadEdge(ctx, b.Store, true)
	if err != nil {
		return b.Quorum.Explain(changeSettings, err)
	}

	if normalized.ManagersOnly && !stored.ManagersOnly {
		if hosts, err := b.proxyHosts(ctx, object.Edge{EdgeSettings: normalized}); err == nil && len(hosts) == 0 {
			if err := object.RefuseIfRouted(ctx, b.Store); err != nil {
				return err
			}
		}
	}

	// The stored value also holds the ACME account's thumbprint, which stays as it is. The value is written even if only
	// the ACME options change, so that its version covers them too.
	stored.EdgeSettings = normalized
	unchanged := append(acmeTxn.If, store.Cond{Key: object.KeyEdge, Rev: store.Revision(settings.Version)})
	err = store.PutJSON(ctx, b.Store, unchanged, map[string]any{object.KeyEdge: stored}, acmeTxn.Then...)
	if errdefs.IsConflict(err) {
		return apierror.Conflict("update out of sequence: the settings for routes have changed since version %d", settings.Version)
	}
	if err != nil {
		return b.Quorum.Explain(changeSettings, err)
	}
	return b.Quorum.Synced(ctx)
}

// normalizeSettings validates the settings, and returns them in the form in which they are stored.
func normalizeSettings(in api.EdgeSettings) (api.EdgeSettings, error) {
	out := api.EdgeSettings{AccessLog: in.AccessLog, ManagersOnly: in.ManagersOnly}

	var err error
	if out.ACMEEmail, err = normalizeEmail(in.ACMEEmail); err != nil {
		return out, err
	}
	if out.ACMEDirectory, err = normalizeDirectory(in.ACMEDirectory); err != nil {
		return out, err
	}
	if out.ACMECA, err = normalizeRoots(in.ACMECA); err != nil {
		return out, fmt.Errorf("invalid --acme-ca: %w", err)
	}
	out.TrustedProxies, err = normalizeTrustedProxies(in.TrustedProxies)
	return out, err
}

// normalizeEmail returns the bare contact address for the ACME account. An empty text is valid.
func normalizeEmail(text string) (string, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return "", nil
	}

	parsed, err := mail.ParseAddress(strings.TrimPrefix(text, "mailto:"))
	if err != nil || !isValidContact(parsed.Address) {
		return "", fmt.Errorf("invalid --acme-email %.80q: want one address in ASCII, such as me@example.com", text)
	}
	return parsed.Address, nil
}

// isValidContact reports whether a CA can take the address: as a mailto: URL in ASCII, without header fields.
func isValidContact(address string) bool {
	isForbidden := func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`?#%,"()<>[]\:;`, c) }
	if len(address) > maxEmailLength || strings.ContainsFunc(address, isForbidden) {
		return false
	}

	_, domain, _ := strings.Cut(address, "@")
	return strings.Count(address, "@") == 1 && strings.Contains(domain, ".")
}

// normalizeDirectory validates the URL of an ACME server's directory. An empty text is valid.
func normalizeDirectory(text string) (string, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return "", nil
	}

	parsed, err := url.Parse(text)
	if err == nil && parsed.User != nil {
		return "", errors.New("invalid --acme-directory: ACME has no passwords, so leave out what stands before the @")
	}

	isHTTPSURL := err == nil && parsed.Scheme == "https" && parsed.Hostname() != ""
	if !isHTTPSURL || len(text) > maxURLLength {
		return "", fmt.Errorf("invalid --acme-directory %.200q: want an https URL, such as %s",
			text, "https://acme-staging-v02.api.letsencrypt.org/directory")
	}
	return text, nil
}

// normalizeRoots extracts the PEM certificates from text. They are the roots with which the ACME server's own TLS
// certificate is verified. An empty text is valid.
func normalizeRoots(text string) (string, error) {
	if strings.TrimSpace(text) == "" {
		return "", nil
	}
	data, err := textfile.Decode([]byte(text))
	if err != nil {
		return "", err
	}

	var roots []string
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			// Drop private keys and the like: everyone who may read the settings would see them.
			continue
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return "", fmt.Errorf("its certificate %d is damaged: %w", len(roots)+1, err)
		}
		roots = append(roots, string(pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})))
	}

	if len(roots) == 0 || len(roots) > maxRoots {
		return "", fmt.Errorf("it has %d certificates in PEM: want 1 to %d, the roots of the ACME server's own certificate",
			len(roots), maxRoots)
	}
	return strings.Join(roots, ""), nil
}

// normalizeTrustedProxies converts addresses and prefixes to prefixes in CIDR notation, without duplicates.
func normalizeTrustedProxies(proxies []string) ([]string, error) {
	if len(proxies) > maxTrustedProxies {
		return nil, fmt.Errorf("there can be %d trusted proxies at most, not %d: give prefixes", maxTrustedProxies, len(proxies))
	}

	var prefixes []string
	for _, text := range proxies {
		prefix, err := routing.ParseProxy(text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(prefixes, prefix) {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes, nil
}
