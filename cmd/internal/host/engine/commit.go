package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/imageconfig"
	"github.com/minictl/minictl/runtime/ctrd/imagestore"
	"github.com/minictl/minictl/runtime/oci"
)

// ContainerChanges lists a container's changes to its image's files, without the mount points that every start creates.
func (fsys *Filesystems) ContainerChanges(ctx context.Context, ref string) ([]mobycontainer.FilesystemChange, error) {
	ctr, err := fsys.containers.Find(ref)
	if err != nil {
		return nil, err
	}

	changes, err := fsys.files.Changes(ctx, ctr.ID, madeForMounts)
	if err != nil {
		return nil, err
	}

	out := []mobycontainer.FilesystemChange{}
	for _, c := range changes {
		kind := mobycontainer.ChangeModify
		switch c.Kind {
		case ctrd.Added:
			kind = mobycontainer.ChangeAdd
		case ctrd.Deleted:
			kind = mobycontainer.ChangeDelete
		}
		out = append(out, mobycontainer.FilesystemChange{Kind: kind, Path: c.Path})
	}
	return out, nil
}

// madeForMounts reports whether a path is one of the mount points that runc creates in every container.
func madeForMounts(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return slices.Contains([]string{"dev", "proc", "sys"}, first) || slices.Contains([]string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"}, path)
}

// ContainerCommit creates an image from a container, which is paused meanwhile if o.Pause is set.
func (fsys *Filesystems) ContainerCommit(ctx context.Context, ref string, o api.CommitOptions) (_ string, err error) {
	c, err := fsys.containers.Find(ref)
	if err != nil {
		return "", err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	spec, st := c.Spec(), c.Status()
	if c.Removed() {
		return "", apierror.NoSuchContainer(ref)
	}

	config, err := commitConfig(spec.Config, o.Config, o.Changes)
	if err != nil {
		return "", err
	}

	if o.Pause && st.State == mobycontainer.StateRunning {
		resume, err := freeze(ctx, c)
		if err != nil {
			return "", err
		}
		defer resume()
	}

	id, err := fsys.files.Commit(ctx, c.ID, spec.ImageID, imagestore.CommitOptions{
		Name: o.Ref, Author: o.Author, Comment: o.Comment, CreatedBy: strings.Join(spec.Config.Cmd, " "), Config: config,
	})
	if err != nil {
		return "", err
	}

	publishEvent(fsys.events, c, events.ActionCommit, "comment", o.Comment, "imageID", id, "imageRef", o.Ref)
	return id, nil
}

// freeze pauses a running container until resume is called. It does nothing for one that has exited.
func freeze(ctx context.Context, c *inventory.Container) (resume func(), err error) {
	task := c.Task()
	if task == nil {
		return func() {}, nil
	}

	switch err := task.Pause(ctx); {
	case errdefs.IsFailedPrecondition(err): // the exit waits for our lock
		return func() {}, nil
	case err != nil:
		return nil, fmt.Errorf("pause container %s: %w", c.ID[:12], err)
	}
	return func() { _ = task.Resume(context.WithoutCancel(ctx)) }, nil
}

// commitConfig returns the client's configuration, completed from the container's, with the changes applied.
func commitConfig(own, given *mobycontainer.Config, changes []string) (dockerspec.DockerOCIImageConfig, error) {
	base := imageConfig(own)
	if given != nil {
		container.Merge(given, base.ImageConfig)
		filled := imageConfig(given)
		if filled.Healthcheck == nil {
			filled.Healthcheck = base.Healthcheck
		}
		if filled.OnBuild == nil {
			filled.OnBuild = base.OnBuild
		}
		if filled.Shell == nil {
			filled.Shell = base.Shell
		}
		base = filled
	}

	if err := imageconfig.Change(&base, changes); err != nil {
		return base, err
	}
	return base, nil
}

// imageConfig returns the part of a container's configuration that an image can hold.
func imageConfig(c *mobycontainer.Config) dockerspec.DockerOCIImageConfig {
	out := dockerspec.DockerOCIImageConfig{
		ImageConfig: ocispec.ImageConfig{
			User: c.User, Env: oci.SetEnv(nil, c.Env), Entrypoint: slices.Clone(c.Entrypoint), Cmd: slices.Clone(c.Cmd), Volumes: map[string]struct{}{},
			WorkingDir: c.WorkingDir, Labels: withoutTaskLabels(c.Labels), StopSignal: c.StopSignal, ExposedPorts: map[string]struct{}{},
		},
		DockerOCIImageConfigExt: dockerspec.DockerOCIImageConfigExt{Healthcheck: c.Healthcheck, OnBuild: c.OnBuild, Shell: c.Shell},
	}
	for p := range c.ExposedPorts {
		out.ExposedPorts[p.String()] = struct{}{}
	}
	for v := range c.Volumes {
		out.Volumes[v] = struct{}{}
	}
	return out
}

// withoutTaskLabels returns labels without those that tie a container to a service. They must not pass through an image,
// or its containers would be taken for replicas.
func withoutTaskLabels(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	maps.DeleteFunc(labels, func(key, _ string) bool { return strings.HasPrefix(key, "com.docker.swarm.") })
	return labels
}
