package control

import (
	"log/slog"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Credentials seals and opens the registry credentials of services.
type Credentials struct {
	cluster Cluster
	sealer  Sealer
	log     *slog.Logger
}

// Credentials returns the Credentials with the settings of c.
func (c *Control) Credentials() Credentials {
	return Credentials{cluster: c.Cluster, sealer: c.Sealer, log: c.Log}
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

// sealAuth seals those credentials of s that a request has brought.
func (c Credentials) sealAuth(s *object.Service) error {
	for _, auth := range []*string{&s.Auth, &s.PreviousAuth} {
		if _, sealed := object.SealedAuth(*auth); sealed || *auth == "" {
			continue
		}

		sealed, err := c.sealer.Seal([]byte(*auth))
		if err != nil {
			return c.cluster.Explain("seal the registry credentials of service "+s.Spec.Name, err)
		}
		*auth = object.AuthOf(sealed)
	}
	return nil
}
