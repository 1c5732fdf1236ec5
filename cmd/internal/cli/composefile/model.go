package composefile

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Model returns the merged files. The caller must not change them.
func (p *Project) Model() *types.Project { return p.model }

// ImageOf returns the image that a project's service runs.
func ImageOf(project string, s types.ServiceConfig) string {
	return cmp.Or(s.Image, project+"-"+strings.ToLower(s.Name))
}

// Canonical returns the files as docker compose config prints them: the named services with their dependencies, or all, and with
// absolute paths.
func (p *Project) Canonical(services []string) (*types.Project, error) {
	if len(p.problems) > 0 {
		return nil, p.refusal(p.problems)
	}

	model, err := p.model.WithSelectedServices(services)
	if err != nil {
		return nil, err
	}
	return model.WithServicesTransform(func(_ string, s types.ServiceConfig) (types.ServiceConfig, error) {
		s.EnvFiles, s.LabelFiles = nil, nil // they have been read
		for i, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind && !absolute(v.Source) {
				s.Volumes[i].Source = filepath.Join(p.Dir, v.Source)
			}
		}
		return s, nil
	})
}

// Written returns the files merged, but with their variables as they are written.
func Written(ctx context.Context, o Options) (map[string]any, error) {
	p := &Project{}
	env, err := p.read(o)
	if err != nil {
		return nil, err
	}
	return p.written(ctx, env)
}

func (p *Project) written(ctx context.Context, env types.Mapping) (tree map[string]any, err error) {
	defer func() {
		if r := recover(); r != nil { // see parse
			err = fmt.Errorf("%s: a key has the wrong kind of value: %v", p.files[0].Filename, r)
		}
	}()

	details := types.ConfigDetails{WorkingDir: p.Dir, ConfigFiles: p.files, Environment: env}
	return loader.LoadModelWithContext(ctx, details, func(o *loader.Options) {
		o.SetProjectName(p.Name, p.named)
		o.SkipInterpolation, o.SkipValidation, o.ResourceLoaders = true, true, []loader.ResourceLoader{remote{}}
	})
}

// Builds returns the builds of some services, each after those that it uses.
func (p *Project) Builds(services []types.ServiceConfig) ([]Build, error) {
	t := &translation{Project: p}
	var chosen []*service
	for _, s := range services {
		chosen = append(chosen, t.newService(s))
	}

	t.addBuilds(chosen)
	if len(t.problems) > 0 {
		return nil, p.refusal(t.problems)
	}
	return t.app.Builds, nil
}

// ShippedPaths returns the files and folders that go into an application, other than by a build. Secrets and data do not count.
func (p *Project) ShippedPaths(app *Application) (paths []string) {
	for _, f := range p.files {
		paths = append(paths, f.Filename)
	}
	for _, config := range p.model.Configs {
		if config.File != "" {
			paths = append(paths, config.File)
		}
	}
	for _, m := range app.Mounts {
		if m.State == api.MountCopy || m.State == api.MountSync {
			paths = append(paths, filepath.Join(p.Dir, m.Path))
		}
	}
	return paths
}
