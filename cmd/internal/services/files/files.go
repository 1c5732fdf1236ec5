// Package files provides a task's secrets and configs to its container as read-only files and directories in memory. It also
// mounts the images that a task has as mounts.
//
// A Source reads them from the store, and decrypts secrets on the host that runs the task. Place writes the files and
// returns their mounts, and Remove deletes them. Tasks combines these steps for the agent.
package files

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/template"
)

// Default directories for relative targets.
const (
	secretsDir = "/run/secrets"
	configsDir = "/"
)

// File is a file to mount into a container.
type File struct {
	Path     string
	UID, GID int
	Mode     fs.FileMode
	Content  []byte
	// Archive is set if Content is a directory's gzipped tar archive, which has its own owners and modes.
	Archive bool
}

// Source reads secrets and configs.
type Source struct {
	Store store.Store
	Open  func(sealed []byte) ([]byte, error) // decrypts a secret
	Given Given
}

// Given holds secrets and configs that are in no store, by name.
type Given struct {
	Secrets map[string]swarm.SecretSpec
	Configs map[string]swarm.ConfigSpec
}

// Files returns a task's secrets and configs, with templates expanded.
func (s Source) Files(ctx context.Context, t *object.Task, c *template.Context) ([]File, error) {
	spec := t.Spec.ContainerSpec
	if spec == nil {
		return nil, nil
	}

	var out []File
	for _, r := range spec.Secrets {
		if r.File == nil {
			return nil, fmt.Errorf("secret %s: it has no file to be in: %w", r.SecretName, errdefs.ErrInvalidArgument)
		}
		content, templating, err := s.secret(ctx, r)
		if err == nil {
			out, err = s.add(ctx, out, file(*r.File), secretsDir, content, templating, t, c)
		}
		if err != nil {
			return nil, fmt.Errorf("secret %s: %w", r.SecretName, err)
		}
	}

	for _, r := range spec.Configs {
		if r.File == nil {
			continue // a runtime target, which only Windows uses
		}
		if t.Options.Run != nil && t.Options.Run.VolumeOfConfig(r.ConfigName) != "" {
			continue
		}
		config, err := s.config(ctx, r)
		if err == nil {
			out, err = s.add(ctx, out, file(*r.File), configsDir, config.Data, config.Templating, t, c)
		}
		if err != nil {
			return nil, fmt.Errorf("config %s: %w", r.ConfigName, err)
		}
		out[len(out)-1].Archive = object.Marked(config.Annotations, api.LabelArchive)
	}
	return out, nil
}

// ProjectFiles returns the archive with the files that a task asks for in a volume.
func (s Source) ProjectFiles(ctx context.Context, t *object.Task, volume string) (api.ProjectArchive, error) {
	files := t.Options.VolumeFiles()[volume]
	if files.Config == "" {
		return api.ProjectArchive{}, nil
	}
	for _, r := range t.Spec.ContainerSpec.Configs {
		if r.ConfigName == files.Config {
			config, err := s.config(ctx, r)
			return api.ProjectArchive{Data: config.Data, ReplacesRestores: files.ReplacesRestores}, err
		}
	}
	return api.ProjectArchive{}, fmt.Errorf("the service has lost the config %s: deploy it again: %w", files.Config, errdefs.ErrNotFound)
}

// file is the target of a secret or config reference.
type file struct {
	Name string
	UID  string
	GID  string
	Mode fs.FileMode
}

func (s Source) add(
	ctx context.Context, all []File, r file, dir string, content []byte, templating *swarm.Driver, t *object.Task,
	c *template.Context,
) ([]File, error) {
	uid, uidErr := strconv.Atoi(r.UID)
	gid, gidErr := strconv.Atoi(r.GID)
	if err := errors.Join(uidErr, gidErr); err != nil || uid < 0 || gid < 0 {
		return nil, fmt.Errorf("uid %q, gid %q: want numbers: %w", r.UID, r.GID, errdefs.ErrInvalidArgument)
	}

	at := r.Name
	if !path.IsAbs(at) {
		at = path.Join(dir, at)
	}

	if at = path.Clean(at); at == "/" || at == secretsDir {
		return nil, fmt.Errorf("%q is not a file name: %w", r.Name, errdefs.ErrInvalidArgument)
	}

	content, err := s.expand(ctx, content, templating, t, c)
	if err != nil {
		return nil, err
	}
	return append(all, File{Path: at, UID: uid, GID: gid, Mode: r.Mode.Perm(), Content: content}), nil
}

func (s Source) expand(ctx context.Context, content []byte, by *swarm.Driver, t *object.Task, c *template.Context) ([]byte, error) {
	if by == nil || by.Name == "" {
		return content, nil
	}
	if by.Name != "golang" {
		return nil, fmt.Errorf("unrecognized template type: %w", errdefs.ErrInvalidArgument)
	}

	spec := t.Spec.ContainerSpec
	secret := func(target string) (string, error) {
		for _, r := range spec.Secrets {
			if r.File != nil && r.File.Name == target {
				b, _, err := s.secret(ctx, r)
				return string(b), err
			}
		}
		return "", fmt.Errorf("secret target %s not found", target)
	}

	config := func(target string) (string, error) {
		for _, r := range spec.Configs {
			if r.File != nil && r.File.Name == target {
				config, err := s.config(ctx, r)
				return string(config.Data), err
			}
		}
		return "", fmt.Errorf("config target %s not found", target)
	}
	out, err := c.File(string(content), secret, config, spec.Env)
	return []byte(out), err
}

func (s Source) secret(ctx context.Context, r *swarm.SecretReference) ([]byte, *swarm.Driver, error) {
	if given, ok := s.Given.Secrets[r.SecretName]; ok {
		return given.Data, given.Templating, nil
	}

	var v object.Secret
	if err := s.read(ctx, object.KeySecret+r.SecretID, &v); err != nil {
		return nil, nil, err
	}
	b, err := s.Open(v.Sealed)
	return b, v.Spec.Templating, err
}

func (s Source) config(ctx context.Context, r *swarm.ConfigReference) (swarm.ConfigSpec, error) {
	if given, ok := s.Given.Configs[r.ConfigName]; ok {
		return given, nil
	}

	var v object.Config
	if err := s.read(ctx, object.KeyConfig+r.ConfigID, &v); err != nil {
		return v.Spec, err
	}
	p, _, err := store.Get(ctx, s.Store, object.KeyConfigData+r.ConfigID, false) // written in the same transaction
	v.Spec.Data = p.Value
	return v.Spec, err
}

// read decodes a key from the local replica, or from the leader if the replica does not have it yet.
func (s Source) read(ctx context.Context, key string, v any) error {
	for _, fresh := range []bool{false, true} {
		p, ok, err := store.Get(ctx, s.Store, key, fresh)
		if err != nil {
			return err
		}
		if ok {
			if err := json.Unmarshal(p.Value, v); err != nil {
				return fmt.Errorf("read %s: %w: %w", key, err, errdefs.ErrDataLoss)
			}
			return nil
		}
	}
	return fmt.Errorf("it is gone: %w", errdefs.ErrNotFound)
}
