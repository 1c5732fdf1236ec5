package files

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/template"
)

// Tasks manages the files of one host's tasks.
type Tasks struct {
	Source
	Dir      string // holds one directory per task
	Hostname string
	Platform template.Platform
}

// Fill writes a task's secrets and configs. It returns a copy of the task with their mounts added and its templates
// expanded.
func (f Tasks) Fill(ctx context.Context, t *object.Task) (*object.Task, error) {
	c := template.New(t, f.Hostname, f.Platform)
	spec, err := c.Container(t.Spec.ContainerSpec)
	if err != nil {
		return nil, err
	}
	filled := *t
	filled.Spec.ContainerSpec = spec

	all, err := f.Files(ctx, &filled, c)
	if err != nil || len(all) == 0 {
		return &filled, err
	}
	dir, err := f.dir(t.ID)
	if err != nil {
		return nil, err
	}
	mounts, err := Place(ctx, dir, all)
	spec.Mounts = append(spec.Mounts, mounts...)
	return &filled, err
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
