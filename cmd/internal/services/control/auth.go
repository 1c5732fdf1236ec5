package control

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// sealEvery is how often SealCredentials looks for plain ones.
const sealEvery = 10 * time.Second

// Credentials seals and opens the registry credentials of services.
type Credentials struct {
	store   store.Store
	cluster Cluster
	sealer  Sealer
	log     *slog.Logger
	maySeal func() bool
}

// Credentials returns the Credentials with the settings of c.
func (c *Control) Credentials() Credentials {
	return Credentials{store: c.Store, cluster: c.Cluster, sealer: c.Sealer, log: c.Log, maySeal: c.MaySeal}
}

// checkAuth refuses an X-Registry-Auth that would pass for sealed. Hosts would open it, whatever secret it is, and send that to
// the image's registry.
func checkAuth(auth string) error {
	if _, sealed := object.SealedAuth(auth); sealed {
		return invalid("read registry credentials: X-Registry-Auth must be JSON in base64url")
	}
	return nil
}

// openAuth returns stored credentials for a registry. A service whose key is lost can still be updated, without them.
func (c Credentials) openAuth(auth string) string {
	plain, err := object.OpenAuth(auth, c.sealer.Open)
	if err != nil {
		c.log.Warn("a service's registry credentials cannot be opened; update it with --with-registry-auth", "err", err)
	}
	return plain
}

// sealAuth seals those credentials of s that are plain, unless a host could not open them.
func (c Credentials) sealAuth(s *object.Service) (changed bool, err error) {
	for _, auth := range []*string{&s.Auth, &s.PreviousAuth} {
		if _, sealed := object.SealedAuth(*auth); sealed || *auth == "" || !c.maySeal() {
			continue
		}

		sealed, err := c.sealer.Seal([]byte(*auth))
		if err != nil {
			return false, c.cluster.Explain("seal the registry credentials of service "+s.Spec.Name, err)
		}
		*auth, changed = object.AuthOf(sealed), true
	}
	return changed, nil
}

// SealCredentials seals the registry credentials that were stored plain for the sake of earlier releases, until ctx ends.
func (c Credentials) SealCredentials(ctx context.Context) error {
	for range wait.Every(ctx, sealEvery) {
		if err := c.sealStored(ctx); err != nil {
			c.log.Debug("cannot seal registry credentials; will retry", "err", err)
		}
	}
	return nil
}

// sealStored keeps each service's Version and Since, so that no task is replaced and no client's version goes stale.
func (c Credentials) sealStored(ctx context.Context) error {
	if !c.maySeal() {
		return nil
	}

	services, errs := object.Services(ctx, c.store, false)
	for _, s := range services {
		changed, err := c.sealAuth(s)
		if err != nil {
			return err
		}

		if key := object.KeyService + s.ID; changed {
			errs = errors.Join(errs, store.PutJSON(ctx, c.store, []store.Cond{{Key: key, Rev: s.Rev}}, map[string]any{key: s}))
		}
	}
	return errs
}
