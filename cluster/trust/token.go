package trust

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// StoredToken is a join token as the store holds it.
type StoredToken struct {
	Secret  string    `json:"secret"`
	Expires time.Time `json:"expires"`
}

// Token returns a join token and its expiry. If rotate is set or no valid token exists, it creates one that lasts 24
// hours and revokes all others.
func (m *Manager) Token(ctx context.Context, rotate bool) (string, time.Time, error) {
	cred := m.host.Credentials()
	if cred == nil {
		return "", time.Time{}, fmt.Errorf("get join token: nobody can join this host's cluster of one: run `minictl cluster init` first: %w",
			errdefs.ErrFailedPrecondition)
	}

	if !rotate {
		tokens, err := m.tokens(ctx)
		if err != nil {
			return "", time.Time{}, err
		}
		var best identity.Token
		for _, t := range tokens {
			if t.Expires.After(best.Expires) {
				best = t
			}
		}
		if best.CheckExpiry(m.now()) == nil {
			best.Digest = identity.Digest(cred.CA)
			return best.String(), best.Expires, nil
		}
	}

	t, err := identity.NewToken(cred.CA, m.now().Add(identity.TokenLifetime))
	if err != nil {
		return "", time.Time{}, err
	}

	b, err := json.Marshal(StoredToken{Secret: t.Secret, Expires: t.Expires})
	if err != nil {
		return "", time.Time{}, err
	}

	if _, err := m.store.Txn(ctx, store.Txn{Then: []store.Op{
		{Key: keyspace.TokenPrefix, Prefix: true},
		{Key: keyspace.TokenPrefix + t.ID(), Value: b},
	}}); err != nil {
		return "", time.Time{}, fmt.Errorf("make join token: %w", err)
	}
	return t.String(), t.Expires, nil
}

// CheckToken returns an error unless secret belongs to a valid join token.
func (m *Manager) CheckToken(ctx context.Context, secret string) error {
	tokens, err := m.tokens(ctx)
	if err != nil {
		return fmt.Errorf("check join token: %w", err)
	}
	for _, t := range tokens {
		if t.SecretIs(secret) {
			return t.CheckExpiry(m.now())
		}
	}
	return fmt.Errorf("this join token is not valid any more, it has been replaced, or it is mistyped: "+
		"run `minictl cluster token` on a member for the present one: %w",
		errdefs.ErrPermissionDenied)
}

// tokens returns all stored tokens, without their digest.
func (m *Manager) tokens(ctx context.Context) ([]identity.Token, error) {
	pairs, _, err := m.store.Range(ctx, keyspace.TokenPrefix, true)
	if err != nil {
		return nil, err
	}
	var out []identity.Token
	for _, p := range pairs {
		var v StoredToken
		if err := json.Unmarshal(p.Value, &v); err != nil {
			m.log.Warn("ignored join token", "key", p.Key, "err", err)
			continue
		}
		out = append(out, identity.Token{Secret: v.Secret, Expires: v.Expires})
	}
	return out, nil
}
