package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// fetch pulls a task's image if it is missing.
func (a *Agent) fetch(ctx context.Context, t *object.Task) error {
	if t.Spec.ContainerSpec == nil {
		return errNoSpec
	}

	return Fetch(ctx, a.cfg.Images, t.Spec.ContainerSpec.Image, func() (string, error) { return a.credentials(ctx, t.Service) })
}

// Fetch pulls an image if it is missing, from a cluster member or else from its registry.
func Fetch(ctx context.Context, images Images, ref string, credentials func() (string, error)) error {
	has, err := images.ImageInspect(ctx, ref)
	if errdefs.IsNotFound(err) {
		return pull(ctx, images, ref, credentials)
	}

	// An index may have been pulled for another processor. If it has no part for this one, the host may yet emulate that.
	foreign := has.Architecture != "" && image.Processor(ocispec.Platform{Architecture: has.Architecture}) != runtime.GOARCH
	if err == nil && foreign && image.DigestOf(ref) != "" {
		_ = pull(ctx, images, ref, credentials)
	}
	return err
}

func pull(ctx context.Context, images Images, ref string, credentials func() (string, error)) error {
	found, missed := images.PullFromMembers(ctx, ref, image.Quiet{})
	if found {
		return nil
	}

	auth, locked := credentials() // the registry may not ask for them

	name, err := image.Normalize(ref) // without a tag, all tags would be pulled
	if err != nil {
		return err
	}
	if err := images.ImagePull(ctx, image.Familiar(name), "", auth, image.Quiet{}); err != nil {
		return errors.Join(err, locked, missed)
	}
	return nil
}

// ShownImage returns the image that a task's container shows in its Config. As under compose, that lacks the digest which a deploy has
// added: some programs inspect their own container, and refuse one. Swarm shows the digest.
func ShownImage(t *object.Task) string {
	pinned, written := t.Spec.ContainerSpec.Image, t.Labels[api.LabelStackImage]
	tag, writtenDigest := image.TagOf(pinned), image.DigestOf(written)
	switch {
	case !t.Rules().InProject:
		return pinned
	case writtenDigest != "" && writtenDigest == image.DigestOf(pinned), writtenDigest == "" && tag != "" && image.TagOf(written) == tag:
		return written
	}
	return cmp.Or(tag, pinned) // a service update has changed the image, and left the label as it was
}

// credentials returns a service's X-Registry-Auth value, if it has one.
func (a *Agent) credentials(ctx context.Context, id string) (string, error) {
	s, err := a.service(ctx, id)
	if err != nil || s == nil {
		return "", err
	}

	auth, err := object.OpenAuth(s.Auth, a.cfg.Files.Source.Open)
	if err != nil {
		return "", fmt.Errorf("open the registry credentials, which minictl service update --with-registry-auth replaces: %w", err)
	}
	return auth, nil
}

// service returns a service, or nil if it does not exist.
func (a *Agent) service(ctx context.Context, id string) (*object.Service, error) {
	p, ok, err := store.Get(ctx, a.cfg.Store, object.KeyService+id, false)
	if err != nil || !ok {
		return nil, err
	}
	s := &object.Service{}
	if err := json.Unmarshal(p.Value, s); err != nil {
		return nil, fmt.Errorf("read %s: %w: %w", p.Key, err, errdefs.ErrDataLoss)
	}
	return s, nil
}

// monitor returns how long an update of the service monitors a new task.
func (a *Agent) monitor(ctx context.Context, id string) time.Duration {
	s, err := a.service(ctx, id)
	if err != nil || s == nil || s.Spec.UpdateConfig == nil || s.Spec.UpdateConfig.Monitor == 0 {
		return object.DefaultMonitor
	}
	return s.Spec.UpdateConfig.Monitor
}

// serviceExists reports whether the local replica has the service.
func (a *Agent) serviceExists(ctx context.Context, id string) bool {
	s, err := a.service(ctx, id)
	return err == nil && s != nil
}

// endpoints returns a container's network attachments and host ports.
func (a *Agent) endpoints(id string, t *object.Task) ([]object.Attached, []swarm.PortConfig) {
	c, err := a.cfg.Containers.ContainerInspect(context.Background(), id, false)
	if err != nil || c.NetworkSettings == nil {
		return nil, nil
	}
	return attached(c.NetworkSettings), published(withoutPrivate(c.NetworkSettings.Ports, t))
}
