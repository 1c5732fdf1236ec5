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

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/textfile"
)

// The limits of the settings.
const (
	maxAddress = 254
	maxURL     = 2000
	maxRoots   = 20
	maxProxies = 1000
)

// EdgeSettings returns the settings.
func (s *Backend) EdgeSettings(ctx context.Context) (api.EdgeSettings, error) {
	e, err := object.ReadEdge(ctx, s.Store, false)
	return e.EdgeSettings, err
}

// EdgeUpdate replaces the settings, unless they have changed since their Version.
func (s *Backend) EdgeUpdate(ctx context.Context, settings api.EdgeSettings) error {
	next, err := normalizeSettings(settings)
	if err != nil {
		return apierror.Invalid("%v", err)
	}

	ctx, cancel := s.Quorum.WithLeader(ctx)
	defer cancel()

	stale := false
	_, err = store.Update(ctx, s.Store, func() (store.Txn, error) {
		e, err := object.ReadEdge(ctx, s.Store, true)
		if stale = e.Version != settings.Version; stale || err != nil {
			return store.Txn{}, err
		}

		e.EdgeSettings = next
		return store.JSONTxn([]store.Cond{{Key: object.KeyEdge, Rev: e.Rev}}, map[string]any{object.KeyEdge: e})
	})

	switch {
	case err != nil:
		return s.Quorum.Explain("change the settings for routes", err)
	case stale:
		return apierror.Conflict("update out of sequence: the settings for routes have changed since version %d", settings.Version)
	}
	return s.Quorum.Synced(ctx)
}

// normalizeSettings returns settings as they are stored.
func normalizeSettings(s api.EdgeSettings) (out api.EdgeSettings, err error) {
	out.AccessLog, out.ManagersOnly = s.AccessLog, s.ManagersOnly
	if out.ACMEEmail, err = normalizeEmail(s.ACMEEmail); err != nil {
		return out, err
	}
	if out.ACMEDirectory, err = normalizeDirectory(s.ACMEDirectory); err != nil {
		return out, err
	}
	if out.ACMECA, err = normalizeRoots(s.ACMECA); err != nil {
		return out, fmt.Errorf("invalid --acme-ca: %w", err)
	}

	if len(s.TrustedProxies) > maxProxies {
		return out, fmt.Errorf("there can be %d trusted proxies at most, not %d: give prefixes", maxProxies, len(s.TrustedProxies))
	}
	for _, text := range s.TrustedProxies {
		p, err := routing.ParseProxy(text)
		if err != nil {
			return out, err
		}
		if !slices.Contains(out.TrustedProxies, p) {
			out.TrustedProxies = append(out.TrustedProxies, p)
		}
	}
	return out, nil
}

func normalizeEmail(text string) (string, error) {
	if text = strings.TrimSpace(text); text == "" {
		return "", nil
	}

	// A CA takes it as a mailto: URL in ASCII, without fields.
	a, err := mail.ParseAddress(strings.TrimPrefix(text, "mailto:"))
	odd := func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`?#%,"()<>[]\:;`, c) }
	if err != nil || len(a.Address) > maxAddress || strings.ContainsFunc(a.Address, odd) || strings.Count(a.Address, "@") != 1 ||
		!strings.Contains(a.Address[strings.Index(a.Address, "@"):], ".") {
		return "", fmt.Errorf("invalid --acme-email %.80q: want one address in ASCII, such as me@example.com", text)
	}
	return a.Address, nil
}

func normalizeDirectory(text string) (string, error) {
	if text = strings.TrimSpace(text); text == "" {
		return "", nil
	}

	u, err := url.Parse(text)
	switch {
	case err == nil && u.User != nil:
		return "", errors.New("invalid --acme-directory: ACME has no passwords, so leave out what stands before the @")
	case err != nil || u.Scheme != "https" || u.Hostname() == "" || len(text) > maxURL:
		return "", fmt.Errorf("invalid --acme-directory %.200q: want an https URL, such as %s",
			text, "https://acme-staging-v02.api.letsencrypt.org/directory")
	}
	return text, nil
}

// normalizeRoots returns the certificates in a text and nothing else, since all who may read the settings see them.
func normalizeRoots(text string) (string, error) {
	if strings.TrimSpace(text) == "" {
		return "", nil
	}
	rest, err := textfile.Decode([]byte(text))
	if err != nil {
		return "", err
	}

	var all []string
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return "", fmt.Errorf("its certificate %d is damaged: %w", len(all)+1, err)
		}
		all = append(all, string(pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})))
	}

	if len(all) == 0 || len(all) > maxRoots {
		return "", fmt.Errorf("it has %d certificates in PEM: want 1 to %d, the roots of the ACME server's own certificate", len(all), maxRoots)
	}
	return strings.Join(all, ""), nil
}
