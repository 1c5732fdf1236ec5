package imagestore

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/minictl/minictl/runtime/image"
)

// maxTags bounds the number of tags that PullAll lists.
const maxTags = 10000

// PullAll is Pull for every tag of a repository.
func (t *Transfers) PullAll(ctx context.Context, repository, platform string, auth *image.Auth, p image.Progress) error {
	name, err := reference.ParseNormalizedNamed(repository)
	if err != nil {
		return fmt.Errorf("pull image: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	name = reference.TrimNamed(name)
	tags, err := t.registries.tags(ctx, name, auth)
	if err != nil {
		return pullError(name, err)
	}

	for _, tag := range tags {
		tagged, err := reference.WithTag(name, tag)
		if err != nil {
			return fmt.Errorf("pull %s: the registry names a tag %q: %w", reference.FamiliarName(name), tag, err)
		}
		if err := t.Pull(ctx, tagged.String(), platform, auth, p); err != nil {
			return err
		}
	}
	return nil
}

// tags lists a repository's tags at the first mirror that can, or else at its registry.
func (r registries) tags(ctx context.Context, name reference.Named, auth *image.Auth) (tags []string, err error) {
	hosts, err := r.hosts(reference.Domain(name), auth)
	if err != nil {
		return nil, err
	}

	for _, h := range hosts {
		if tags, err = tagsAt(ctx, h, name); err == nil {
			break
		}
	}
	return tags, err
}

// tagsAt lists a repository's tags at one registry or mirror, page by page.
func tagsAt(ctx context.Context, h docker.RegistryHost, name reference.Named) ([]string, error) {
	ctx = docker.ContextWithAppendPullRepositoryScope(ctx, reference.Path(name))
	at := &url.URL{Scheme: h.Scheme, Host: h.Host, Path: h.Path + "/" + reference.Path(name) + "/tags/list"}
	var all []string
	for at != nil && len(all) < maxTags {
		page, next, err := tagsPage(ctx, h, at)
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		if len(page) == 0 {
			break
		}
		at = next
	}

	if len(all) == 0 {
		return nil, fmt.Errorf("no tags: %w", errdefs.ErrNotFound)
	}
	return all, nil
}

// tagsPage returns one page of tags and the URL of the next page, or nil after the last.
func tagsPage(ctx context.Context, h docker.RegistryHost, at *url.URL) (tags []string, next *url.URL, err error) {
	resp, err := get(ctx, h, at.String())
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()

	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return nil, nil, errdefs.ErrNotFound
	default:
		return nil, nil, remoteerrors.NewUnexpectedStatusErr(resp)
	}

	var body struct{ Tags []string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxDocument)).Decode(&body); err != nil {
		return nil, nil, fmt.Errorf("read tags: %w", err)
	}
	return body.Tags, nextPage(at, resp.Header.Get("Link")), nil
}

// nextPage parses a Link header such as </v2/x/tags/list?last=b&n=100>; rel="next". It ignores links to other hosts,
// which would receive our credentials.
func nextPage(at *url.URL, link string) *url.URL {
	ref, rest, ok := strings.Cut(strings.TrimPrefix(link, "<"), ">")
	if !ok || !strings.Contains(rest, "next") {
		return nil
	}
	next, err := at.Parse(ref)
	if err != nil || next.Host != at.Host || next.Scheme != at.Scheme {
		return nil
	}
	return next
}

// get sends a GET request, and repeats it once after an authentication challenge.
func get(ctx context.Context, h docker.RegistryHost, at string) (*http.Response, error) {
	for last := false; ; last = true {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
		if err != nil {
			return nil, err
		}

		for k, v := range h.Header {
			req.Header[k] = v
		}

		if h.Authorizer != nil {
			if err := h.Authorizer.Authorize(ctx, req); err != nil {
				return nil, err
			}
		}

		resp, err := h.Client.Do(req)
		if err != nil || resp.StatusCode != http.StatusUnauthorized || last || h.Authorizer == nil {
			return resp, err
		}

		resp.Body.Close()
		if err := h.Authorizer.AddResponses(ctx, []*http.Response{resp}); err != nil {
			return nil, err
		}
	}
}
