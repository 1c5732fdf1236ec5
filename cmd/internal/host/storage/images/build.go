package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/moby/moby/api/types/events"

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
