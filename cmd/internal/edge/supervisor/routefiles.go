package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/pkg/htpasswd"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// routeFiles holds the contents of the secrets and configs that routes name in auth and error-page. Its maps are indexed by
// those names, and are not modified after loadRouteFiles.
type routeFiles struct {
	pages     map[string][]byte
	passwords map[string]wire.Users
	secretIDs map[string]string // the versions that passwords was read from
	// secretErrors says why a secret is not in passwords. Its routes then let nobody in: an earlier version is never used
	// instead, because it may hold a revoked password.
	secretErrors map[string]string
}

// loadRouteFiles reads the files of the cached services' routes. It decrypts only the secrets that previous lacks.
func (s *Supervisor) loadRouteFiles(ctx context.Context, cache *storeCache, previous routeFiles) routeFiles {
	ctx, cancel := context.WithTimeout(ctx, unsealTimeout)
	defer cancel()

	files := routeFiles{
		pages:        map[string][]byte{},
		passwords:    map[string]wire.Users{},
		secretIDs:    map[string]string{},
		secretErrors: map[string]string{},
	}
	wanted := map[string]string{} // the secrets' IDs
	for _, route := range cache.routes {
		if name := route.Auth; name != "" && wanted[name] == "" {
			wanted[name] = cache.currentVersion("secret", name, cache.secrets)
		}
		if name := route.ErrorPage; name != "" && files.pages[name] == nil {
			id := cache.currentVersion("config", name, cache.configs)
			if page := cache.contents[object.KeyConfigData+id]; len(page) > 0 {
				files.pages[name] = page
			}
		}
	}

	for name, id := range wanted {
		users := previous.passwords[name]
		if users == nil || id != previous.secretIDs[name] {
			var err error
			if users, err = s.readPasswords(ctx, cache.contents[object.KeySecret+id]); err != nil {
				files.secretErrors[name] = err.Error()
				continue
			}
		}
		files.passwords[name] = users
		files.secretIDs[name] = id
	}
	return files
}

func (s *Supervisor) readPasswords(ctx context.Context, stored []byte) (wire.Users, error) {
	if stored == nil {
		return nil, errors.New("the secret is missing")
	}
	var secret object.Secret
	if err := json.Unmarshal(stored, &secret); err != nil {
		return nil, err
	}
	file, err := s.cfg.Unseal(ctx, secret.Sealed)
	if err != nil {
		return nil, fmt.Errorf("decrypt: %w", err)
	}
	return htpasswd.Parse(file)
}

// currentVersion returns the ID that the name of a secret or config stands for, or "".
func (c *storeCache) currentVersion(noun, name string, versions map[string]*version) string {
	var ids []string
	for _, v := range versions {
		if v.Spec.Name == name {
			ids = append(ids, v.ID)
		}
	}
	key := (&object.Replacement{Noun: noun, Name: name}).Key()
	return object.CurrentVersion(ids, c.replacements[key])
}
