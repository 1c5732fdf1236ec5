package imagerouter

import (
	"encoding/json"

	"github.com/containerd/platforms"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// platformParam parses a JSON platform parameter. It returns "" if the parameter is absent.
func platformParam(r *router.Request, key string) (string, error) {
	switch given := r.Query[key]; len(given) {
	case 0:
		return "", nil
	case 1:
		var p ocispec.Platform
		if err := json.Unmarshal([]byte(given[0]), &p); err != nil || p.OS == "" || p.Architecture == "" {
			return "", apierror.Invalid("invalid platform %s: want JSON with os and architecture", input.Quote(given[0]))
		}
		return platforms.FormatAll(p), nil
	}
	return "", apierror.Unsupported("more than one platform is not supported; images here have one")
}

// checkPlatform returns an error if the image does not match the platform in the parameter key.
func (rt *Router) checkPlatform(r *router.Request, key, ref string) error {
	text, err := platformParam(r, key)
	if err != nil || text == "" {
		return err
	}

	want, err := platforms.Parse(text)
	if err != nil {
		return apierror.Invalid("invalid platform %s: %v", input.Quote(text), err)
	}

	info, _, err := rt.Backend.ImageWithParent(r.Context(), ref)
	if err != nil {
		return err
	}

	actual := ocispec.Platform{OS: info.Os, Architecture: info.Architecture, Variant: info.Variant, OSVersion: info.OsVersion}
	if !platforms.Only(want).Match(actual) {
		return apierror.NotFound("image with reference %s was found but its platform (%s) does not match the specified platform (%s)",
			ref, platforms.Format(actual), platforms.Format(want))
	}
	return nil
}
