package files

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/template"
)

// Tasks manages the files of one host's tasks.
type Tasks struct {
	Source
	Images   Images
	Dir      string // holds one directory per task
	Hostname string
	Platform template.Platform
}

// Fill writes a task's secrets and configs. It returns a copy of the task with their mounts added and its templates
// expanded.
func (f Tasks) Fill(ctx context.Context, t *object.Task) (*object.Task, error) {
	filled, all, err := f.Expand(ctx, t)
	if err != nil {
		return nil, err
	}
	return filled, f.Mount(ctx, filled, all)
}

// Expand is the half of Fill that reads the store. It returns the copy without the mounts, and the files for them.
func (f Tasks) Expand(ctx context.Context, t *object.Task) (*object.Task, []File, error) {
	c := template.New(t, f.Hostname, f.Platform)
	spec, err := c.Container(t.Spec.ContainerSpec)
	if err != nil {
		return nil, nil, err
	}
	expanded := *t
	expanded.Spec.ContainerSpec = spec

	all, err := f.Files(ctx, &expanded, c)
	return &expanded, all, err
}

// Mount is the half of Fill that writes the files and mounts the images. It adds their mounts to t.
func (f Tasks) Mount(ctx context.Context, t *object.Task, all []File) error {
	if len(all) == 0 && len(api.MountedImages(t.Spec.ContainerSpec)) == 0 {
		return nil
	}
	dir, err := f.dir(t.ID)
	if err != nil {
		return err
	}

	// Place may put a file system over dir, so it comes first.
	placed, err := Place(ctx, dir, all)
	if err != nil {
		return err
	}
	spec := t.Spec.ContainerSpec
	images, err := mountImages(ctx, f.Images, dir, spec.Mounts)
	if err != nil {
		return errors.Join(err, f.Remove(t.ID))
	}
	spec.Mounts = slices.Concat(spec.Mounts, placed, images)
	return nil
}

// Remove deletes the files that Fill wrote for a task.
func (f Tasks) Remove(task string) error {
	if f.Dir == "" {
		return nil
	}
	dir, err := f.dir(task)
	if err != nil {
		return err
	}
	if err := unmountImages(f.Images, dir); err != nil {
		return err
	}
	return Remove(dir)
}

// List returns the IDs of the tasks that have files.
func (f Tasks) List() []string {
	entries, _ := os.ReadDir(f.Dir) // missing until the first task
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

// dir returns a task's directory. It validates the ID, which comes from another host.
func (f Tasks) dir(task string) (string, error) {
	if task != filepath.Base(task) || task == "." || task == ".." || f.Dir == "" {
		return "", fmt.Errorf("files of task %q: no such directory: %w", task, errdefs.ErrInvalidArgument)
	}
	return filepath.Join(f.Dir, task), nil
}
