package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/moby/moby/api/types/events"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/image"
)

// ImageBuild builds an image. It spools the whole build context before it reports any progress, because many clients
// read nothing until they have sent everything.
func (i *Images) ImageBuild(ctx context.Context, o image.Build, tar io.Reader, p api.Progress) (string, error) {
	spool, err := os.CreateTemp(i.cfg.Dir, "build-*")
	if err != nil {
		return "", fmt.Errorf("build: keep the context: %w", err)
	}
	defer spool.Close()

	// An unlinked file is freed however this process ends.
	if err := os.Remove(spool.Name()); err != nil {
		return "", fmt.Errorf("build: keep the context: %w", err)
	}

	n, err := diskspace.Copy(ctx, diskspace.At(i.cfg.Dir), spool, tar)
	if err != nil {
		return "", fmt.Errorf("build: take the context: %w", err)
	}
	if n == 0 && o.Remote == "" && !o.ContextInSession {
		return "", apierror.Invalid("build: no context was sent, and no remote named")
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return "", fmt.Errorf("build: %w", err)
	}

	if o.ExtraHosts, err = i.cfg.Hosts(o.ExtraHosts); err != nil {
		return "", err
	}

	id, err := i.cfg.Builder.Build(ctx, o, spool, p)
	if err != nil {
		return "", err
	}
	if id == "" {
		return "", errors.New("build: the builder did not say what it made")
	}
	return id, nil
}

// Built publishes the events for an image that a build has stored under these names.
func (i *Images) Built(ctx context.Context, id string, names []string) {
	for _, name := range names {
		i.publishFor(ctx, id, image.Familiar(name), events.ActionTag)
	}
}

// BaseImage returns the manifest of the image that FROM ref means on this host, or the zero value if there is none. A digest
// may be the registry's or the manifest's.
func (i *Images) BaseImage(ctx context.Context, ref string) (ocispec.Descriptor, error) {
	all, err := i.cfg.Store.Images(ctx)
	if err != nil {
		return ocispec.Descriptor{}, err
	}

	if img, _, err := image.Find(all, ref); err == nil {
		return img.Target, nil
	}
	for _, img := range all {
		if img.Target.Digest == image.DigestOf(ref) {
			return img.Target, nil
		}
	}
	return ocispec.Descriptor{}, nil
}

// PullBase fetches a base image as run would: from its registry, or else from a member. Its last resort is a service's image.
func (i *Images) PullBase(ctx context.Context, ref string, auth *image.Auth, p api.Progress) error {
	ctx = image.Prepare(ctx) // it goes with the last release that was built on it
	if err := i.cfg.Registries.Pull(ctx, ref, "", auth, p); err != nil {
		if err := i.fallBackToMembers(ctx, ref, "", err, p); err != nil && !i.pullPinnedAsTag(ctx, ref, p) {
			return err
		}
		return nil
	}
	i.publishPull(ctx, ref)
	return nil
}

// pullPinnedAsTag gives a tag that no live host has to the newest image that a service runs under it, and reports whether it has.
// Hosts keep a service's image only by its digest, so a tag that was set by hand is lost with its host, although the image is not.
func (i *Images) pullPinnedAsTag(ctx context.Context, ref string, p api.Progress) bool {
	if image.DigestOf(ref) != "" || len(i.offers(ctx, ref)) > 0 {
		return false
	}

	var holders []offer
	var newest time.Time
	_, pinned := i.cfg.Needs.Tag(ctx, ref)
	for _, candidate := range pinned {
		all := i.offers(ctx, candidate)
		if stored := firstStored(all); len(all) > 0 && !stored.Before(newest) {
			holders = all
			newest = stored
		}
	}

	for _, holder := range holders {
		if i.cfg.Exchange.PullFrom(ctx, ref, i.source(holder, ""), p) == nil {
			i.publishPull(ctx, ref)
			return true
		}
	}
	return false
}
