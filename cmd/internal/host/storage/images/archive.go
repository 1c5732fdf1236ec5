package images

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// ImageLoad loads the images of a docker or OCI archive. An empty platform accepts any, preferring this host's.
func (i *Images) ImageLoad(ctx context.Context, r io.Reader, platform string, p api.Progress) error {
	loaded, err := i.cfg.Archives.Load(ctx, r, platform, p)
	for _, ref := range loaded {
		i.publishFor(ctx, ref, ref, events.ActionLoad)
	}
	return err
}

// ImageSave writes images as one archive, which docker load, our own load and OCI tools read.
func (i *Images) ImageSave(ctx context.Context, refs []string, w io.Writer) error {
	if len(refs) == 0 {
		return apierror.Invalid("no image to save: give names=")
	}
	if err := i.cfg.Archives.Save(ctx, refs, w); err != nil {
		return err
	}
	for _, ref := range refs {
		i.publishFor(ctx, ref, ref, events.ActionSave)
	}
	return nil
}

// ImageImport makes an image of one layer from a tar of a root file system.
func (i *Images) ImageImport(
	ctx context.Context, r io.Reader, ref string, changes []string, message, platform string, p api.Progress,
) error {
	id, err := i.cfg.Archives.Import(ctx, r, ref, changes, message, platform, p)
	if err != nil {
		return err
	}
	i.publishFor(ctx, id, cmp.Or(ref, id), events.ActionImport)
	return nil
}

// ImageFetch opens the URL given to docker import. The scheme defaults to http.
func (i *Images) ImageFetch(ctx context.Context, from string, p api.Progress) (io.ReadCloser, error) {
	if !strings.Contains(from, "://") {
		from = "http://" + from
	}
	u, err := url.Parse(from)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, apierror.Invalid("import from %q: want a file, -, or a URL with http:// or https://", from)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, apierror.Invalid("import from %q: %v", u.Redacted(), err)
	}

	p.Status("Downloading from "+u.Redacted(), "", 0, 0)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, fmt.Errorf("import: %w", err)
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, apierror.Invalid("import from %s: %s", u.Redacted(), resp.Status)
	}
	return resp.Body, nil
}
