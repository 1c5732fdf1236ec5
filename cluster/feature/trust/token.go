package trust

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// StoredToken is a join token as the store holds it. The token that users see also has the digest of the CA's
// certificate, by which a joining host authenticates the cluster.
type StoredToken struct {
	Secret  string    `json:"secret"`
	Expires time.Time `json:"expires"`
}

// tokenPrefix returns where a role's tokens are stored.
func tokenPrefix(role node.Role) string {
	if role == node.Worker {
		return keyspace.WorkerTokenPrefix
	}
	return keyspace.TokenPrefix
}

// Token returns a role's join token and its expiry. If rotate is set or no valid token exists, it creates one that lasts 24
// hours and revokes the role's others.
func (m *Manager) Token(ctx context.Context, role node.Role, rotate bool) (string, time.Time, error) {
	cred := m.host.Credentials()
	if cred == nil {
		return "", time.Time{}, fmt.Errorf("get join token: nobody can join this host's cluster of one: run `minictl cluster init` first: %w",
			errdefs.ErrFailedPrecondition)
	}

	tokens, err := m.tokens(ctx, role)
	if err != nil {
		return "", time.Time{}, err
	}

	var best identity.Token
	// Delete the tokens one by one. Deleting the prefix would also revoke one that another manager has just created.
	var revoke []store.Op
	for _, t := range tokens {
		revoke = append(revoke, store.Op{Key: tokenPrefix(role) + t.ID(), Delete: true})
		if t.CheckExpiry(m.now()) == nil && t.Expires.After(best.Expires) {
			best = t
		}
	}

	if !rotate && best.Secret != "" {
		best.Digest = identity.Digest(cred.CA)
		return best.String(), best.Expires, nil
	}

	t, err := identity.NewToken(cred.CA, m.now().Add(identity.TokenLifetime))
	if err != nil {
		return "", time.Time{}, err
	}

	stored := map[string]any{tokenPrefix(role) + t.ID(): StoredToken{Secret: t.Secret, Expires: t.Expires}}
	if err := store.PutJSON(ctx, m.store, nil, stored, revoke...); err != nil {
		return "", time.Time{}, fmt.Errorf("make join token: %w", err)
	}
	return t.String(), t.Expires, nil
}

// CheckToken returns the role of the valid join token that secret belongs to.
func (m *Manager) CheckToken(ctx context.Context, secret string) (node.Role, error) {
	for _, role := range []node.Role{node.Manager, node.Worker} {
		tokens, err := m.tokens(ctx, role)
		if err != nil {
			return "", fmt.Errorf("check join token: %w", err)
		}

		for _, t := range tokens {
			if t.SecretIs(secret) {
				return role, t.CheckExpiry(m.now())
			}
		}
	}

	return "", fmt.Errorf("this join token is not valid any more, it has been replaced, or it is mistyped: "+
		"run `minictl cluster token` on a manager for the present one, with `--role worker` for a worker: %w",
		errdefs.ErrPermissionDenied)
}

// tokens returns a role's stored tokens, without their digest.
func (m *Manager) tokens(ctx context.Context, role node.Role) ([]identity.Token, error) {
	pairs, _, err := m.store.Range(ctx, tokenPrefix(role), true)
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
