package volumes

import (
	"cmp"
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
)

const dockerRoot = "/var/lib/docker"

// DockerRemains returns what Docker's own engine has of a compose project on this host. It reads that engine's files, because it may
// be stopped or uninstalled, and a call to its socket would make systemd start it.
func (c *Commands) DockerRemains(_ context.Context, project string) (api.Remains, error) {
	r := remainsIn(os.DirFS(dockerRoot), project)
	for name := range r.Volumes {
		if c.table.find(name) != nil { // it has been imported
			delete(r.Volumes, name)
		}
	}
	return r, nil
}

// remainsIn passes over what it cannot read: most hosts have no Docker, and a container may be going.
func remainsIn(root fs.FS, project string) api.Remains {
	r := api.Remains{Volumes: map[string]string{}}
	volumes, _ := fs.ReadDir(root, "volumes")
	for _, v := range volumes {
		if dir := filledDir(root, v.Name()); dir != "" && !api.RandomName(v.Name()) {
			r.Volumes[v.Name()] = dir
		}
	}

	files, _ := fs.Glob(root, "containers/*/config.v2.json")
	for _, file := range files {
		var stored struct {
			Name        string
			Config      struct{ Labels map[string]string }
			MountPoints map[string]struct{ Name string }
		}
		if data, err := fs.ReadFile(root, file); err != nil || json.Unmarshal(data, &stored) != nil {
			continue
		}

		var held []api.AnonymousVolume
		for target, m := range stored.MountPoints {
			if dir := filledDir(root, m.Name); dir != "" {
				held = append(held, api.AnonymousVolume{Target: target, Name: m.Name, Dir: dir})
			}
		}
		slices.SortFunc(held, func(a, b api.AnonymousVolume) int { return cmp.Compare(a.Target, b.Target) })

		if c, ok := api.ParseComposeContainer(project, stored.Name, stored.Config.Labels, held); ok {
			c.Docker = true
			r.Containers = append(r.Containers, c)
		}
	}
	return r
}

// filledDir returns the directory of one of Docker's volumes, or "" if that has no files.
func filledDir(root fs.FS, volume string) string {
	name := path.Join("volumes", volume, "_data")
	f, err := root.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()

	if dir, ok := f.(fs.ReadDirFile); ok {
		if first, _ := dir.ReadDir(1); len(first) > 0 {
			return path.Join(dockerRoot, name)
		}
	}
	return ""
}
