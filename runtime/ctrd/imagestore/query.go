package imagestore

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// Login checks credentials against a registry. It returns errdefs.ErrUnauthenticated if they are rejected. The returned
// token is always empty at present. A non-empty token would replace the password in later requests.
func (t *Transfers) Login(ctx context.Context, auth image.Auth) (token string, err error) {
	host := image.RegistryHost(auth.ServerAddress)
	h, err := t.registries.registryHost(host, &auth)
	if err != nil {
		return "", err
	}
	if h.Authorizer == nil { // auth holds a ready-made bearer token
		return "", errdefs.ErrInvalidArgument.WithMessage("a registry token is not a login: give a user name and a password")
	}

	// The first request fetches the challenge, and the second answers it.
	url := h.Scheme + "://" + h.Host + h.Path + "/"
	var seen []*http.Response
	for range 2 {
		resp, err := getBuffered(ctx, h, url)
		if err != nil {
			return "", loginError(url, withAdvice(host, err))
		}

		seen = append(seen, resp)
		switch resp.StatusCode {
		case http.StatusOK:
			return "", nil
		case http.StatusUnauthorized:
			if len(seen) == 1 {
				if err := h.Authorizer.AddResponses(ctx, seen); err != nil {
					return "", loginError(url, err)
				}
				continue
			}
		}

		why := resp.Status
		if text, custom := registryMessage(remoteerrors.NewUnexpectedStatusErr(resp)); custom {
			why += ": " + text
		}
		return "", loginRefused(url, why)
	}
	return "", loginRefused(url, "401 Unauthorized")
}

func loginRefused(url, status string) error {
	return errdefs.ErrUnauthenticated.WithMessage(fmt.Sprintf("login attempt to %s failed with status: %s", url, status))
}

// loginError classifies a rejection by the registry or its token server as unauthenticated.
func loginError(url string, err error) error {
	if isAuthError(err) || strings.Contains(err.Error(), "401 Unauthorized") { // containerd may pass on only the status line
		text, custom := registryMessage(err)
		if !custom {
			text = "unauthorized: incorrect username or password"
		}
		return errdefs.ErrUnauthenticated.WithMessage(fmt.Sprintf("Get %q: %s", url, text))
	}
	return fmt.Errorf("log in: %w", quote(err))
}

// maxReason bounds how much of an error response is read, in bytes.
const maxReason = 4096

// getBuffered sends one GET request and buffers the response body.
func getBuffered(ctx context.Context, h docker.RegistryHost, url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}

	if err := h.Authorizer.Authorize(ctx, req); err != nil {
		return nil, err
	}

	resp, err := h.Client.Do(req)
	if err != nil {
		return nil, err
	}

	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxReason))
	err = resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, err
}

// Distribution resolves ref at its registry without storing anything. It returns the manifest or index, and its
// platforms.
func (t *Transfers) Distribution(ctx context.Context, ref string, auth *image.Auth) (ocispec.Descriptor, []ocispec.Platform, error) {
	name, err := image.ParseName(ref)
	if err != nil {
		return ocispec.Descriptor{}, nil, err
	}

	resolver := t.registries.resolver(name, auth)
	resolved, root, err := resolver.Resolve(ctx, name.String())
	if err != nil {
		return root, nil, distributionError(name, err)
	}

	f, err := resolver.Fetcher(ctx, resolved)
	if err != nil {
		return root, nil, distributionError(name, err)
	}

	found, err := platformsOf(ctx, t.storedFirst(f), root)
	if err != nil {
		return root, nil, distributionError(name, err)
	}
	return ocispec.Descriptor{MediaType: root.MediaType, Digest: root.Digest, Size: root.Size}, found, nil
}

// Manifests returns the digest that ref has in its registry, and the entries if that is an index. It pulls no layer.
func (t *Transfers) Manifests(ctx context.Context, ref string, auth *image.Auth) (digest.Digest, []ocispec.Descriptor, error) {
	name, err := image.ParseName(ref)
	if err != nil {
		return "", nil, err
	}

	resolver := t.registries.resolver(name, auth)
	resolved, root, err := resolver.Resolve(ctx, name.String())
	if err != nil {
		return "", nil, distributionError(name, err)
	}
	if !images.IsIndexType(root.MediaType) {
		return root.Digest, nil, nil
	}

	f, err := resolver.Fetcher(ctx, resolved)
	if err != nil {
		return "", nil, distributionError(name, err)
	}
	var index ocispec.Index
	if err := fetchJSON(ctx, t.storedFirst(f), root, &index); err != nil {
		return "", nil, distributionError(name, err)
	}
	return root.Digest, index.Manifests, nil
}

// storedFirst returns a fetcher of manifests and configurations that asks the registry only for those that this host lacks.
// Docker Hub counts each download of a manifest as a pull, but not the HEAD request that resolves a tag.
func (t *Transfers) storedFirst(registry remotes.Fetcher) remotes.Fetcher {
	return remotes.FetcherFunc(func(ctx context.Context, d ocispec.Descriptor) (io.ReadCloser, error) {
		if stored, err := fetchDocument(ctx, remotes.FetcherFunc(t.fetchStored), d); err == nil {
			return io.NopCloser(bytes.NewReader(stored)), nil
		}
		return registry.Fetch(ctx, d)
	})
}

func (t *Transfers) fetchStored(ctx context.Context, d ocispec.Descriptor) (io.ReadCloser, error) {
	return t.Blob(ctx, d.Digest, 0)
}

// distributionError is pullError, except that refused access is reported as unauthenticated instead of not found.
func distributionError(name reference.Named, err error) error {
	if isAuthError(err) {
		text, custom := registryMessage(err)
		if !custom {
			text = "denied: requested access to the resource is denied"
		}
		return errdefs.ErrUnauthenticated.WithMessage(text)
	}
	return pullError(name, err)
}

// platformsOf returns the platforms listed in an index, or the platform of a single image.
func platformsOf(ctx context.Context, f remotes.Fetcher, root ocispec.Descriptor) ([]ocispec.Platform, error) {
	out := []ocispec.Platform{}
	if images.IsIndexType(root.MediaType) {
		var idx ocispec.Index
		if err := fetchJSON(ctx, f, root, &idx); err != nil {
			return nil, err
		}
		for _, m := range idx.Manifests {
			if m.Platform != nil && !isAttestation(m) {
				out = append(out, *m.Platform)
			}
		}
		return out, nil
	}

	var m ocispec.Manifest
	if err := fetchJSON(ctx, f, root, &m); err != nil {
		return nil, err
	}

	var c ocispec.Image
	if err := fetchJSON(ctx, f, m.Config, &c); err != nil {
		return nil, err
	}
	if c.OS != "" {
		out = append(out, c.Platform)
	}
	return out, nil
}

// fetchJSON fetches a document and decodes it.
func fetchJSON(ctx context.Context, f remotes.Fetcher, d ocispec.Descriptor, v any) error {
	b, err := fetchDocument(ctx, f, d)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// fetchDocument fetches a manifest, an index or a configuration, and verifies its digest.
func fetchDocument(ctx context.Context, f remotes.Fetcher, d ocispec.Descriptor) ([]byte, error) {
	if err := d.Digest.Validate(); err != nil {
		return nil, err
	}

	rc, err := f.Fetch(ctx, d)
	if err != nil {
		return nil, err
	}
	defer rc.Close()
	b, err := io.ReadAll(io.LimitReader(rc, maxDocument))
	if err != nil {
		return nil, err
	}
	if d.Digest.Algorithm().FromBytes(b) != d.Digest {
		return nil, fmt.Errorf("%s: the registry sent something else", d.Digest)
	}
	return b, nil
}
