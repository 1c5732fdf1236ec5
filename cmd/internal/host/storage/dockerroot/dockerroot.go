// Package dockerroot finds out what Docker's own engine has on this host. It reads that engine's files, because the engine may be
// stopped or uninstalled, and a call to its socket would make systemd start it. It passes over what it cannot read: most hosts have no
// Docker, and a container may be going.
package dockerroot

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

// FilledAt returns when one of minictl's volumes got its data.
type FilledAt func(volume string) (at time.Time, exists bool)

// Remains returns what Docker has of a compose project, except for what has been brought to minictl. dataRoot is minictl's.
func Remains(dataRoot, project string, filledAt FilledAt) (api.Remains, error) {
	record, err := adoption.Load(dataRoot)
	if err != nil {
		return api.Remains{}, err
	}

	return engineOn(os.DirFS("/"), record.Of(project)).remains(project, record, filledAt), nil
}

// RunsAgain returns the projects that minictl adopt has moved, and of which Docker runs a container all the same.
func RunsAgain(dataRoot string) []string {
	record, _ := adoption.Load(dataRoot) // the command reports a damaged record
	return runsAgain(os.DirFS("/"), record)
}

func runsAgain(host fs.FS, record adoption.Record) (projects []string) {
	for _, move := range record.Moves {
		if !move.State.MinictlHasData() {
			continue
		}
		e := engineOn(host, &move)
		for _, c := range e.containers() {
			if project := c.Config.Labels[api.LabelComposeProject]; slices.Contains(move.Projects, project) && e.isRunning(c) {
				projects = append(projects, project)
			}
		}
	}
	slices.Sort(projects)
	return slices.Compact(projects)
}

// Listens reports whether a program has a stream socket at Docker's path. It asks for the wrong type of socket, because a real
// connection would make systemd start Docker.
func Listens() bool {
	c, err := net.Dial("unixgram", "/var/run/docker.sock")
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.EPROTOTYPE)
}

// engine is Docker's files.
type engine struct {
	host  fs.FS
	roots []string // the data roots, as paths in host
}

// engineOn finds Docker's data. move may be nil.
func engineOn(host fs.FS, move *adoption.Move) engine {
	if move != nil {
		return engine{host: host, roots: []string{path.Join(".", cmp.Or(move.DockerRoot, api.DockerRoot))}}
	}
	return engine{host: host, roots: dataRoots(host)}
}

// storedContainer is a part of Docker's config.v2.json.
type storedContainer struct {
	ID, Name string
	State    struct {
		Running bool
		Pid     int
	}
	Config      struct{ Labels map[string]string }
	MountPoints map[string]struct{ Name string }
}

func (e engine) containers() (all []storedContainer) {
	for _, dir := range e.list("containers") {
		var c storedContainer
		data, err := fs.ReadFile(e.host, path.Join(dir, "config.v2.json"))
		if err == nil && json.Unmarshal(data, &c) == nil {
			all = append(all, c)
		}
	}
	return all
}

// list returns the paths of the entries that a directory has in any of the roots.
func (e engine) list(dir string) (paths []string) {
	for _, root := range e.roots {
		entries, _ := fs.ReadDir(e.host, path.Join(root, dir))
		for _, entry := range entries {
			paths = append(paths, path.Join(root, dir, entry.Name()))
		}
	}
	return paths
}

// isRunning also looks at the process, because Docker's file still says "running" after a power cut.
func (e engine) isRunning(c storedContainer) bool {
	if !c.State.Running {
		return false
	}
	cgroups, _ := fs.ReadFile(e.host, fmt.Sprintf("proc/%d/cgroup", c.State.Pid))
	return strings.Contains(string(cgroups), c.ID)
}

func (e engine) remains(project string, record adoption.Record, filledAt FilledAt) api.Remains {
	r := api.Remains{Volumes: map[string]string{}}
	for _, volume := range e.list("volumes") {
		name := path.Base(volume)
		dir := e.filledDir(name)
		if dir == "" || api.RandomName(name) {
			continue
		}

		at, exists := filledAt(name)
		isImported := !record.HasCurrent(name) && !record.HasOutdated(name) && strings.HasPrefix(name, project+"_")
		switch {
		case !exists:
			r.Volumes[name] = dir
		case isImported && e.hasChangedSince(dir, at):
			r.Outdated = append(r.Outdated, name)
		}
	}

	move := record.Of(project)
	if move != nil {
		for _, v := range move.Volumes {
			if _, exists := filledAt(v.Name); exists && record.HasOutdated(v.Name) {
				r.Outdated = append(r.Outdated, v.Name)
			}
		}
	}

	for _, stored := range e.containers() {
		if move != nil && move.State.MinictlHasData() && !e.isRunning(stored) {
			continue // it is kept for the way back
		}
		if c, ok := api.ParseComposeContainer(project, stored.Name, stored.Config.Labels, e.filledVolumes(stored)); ok {
			c.Docker = true
			r.Containers = append(r.Containers, c)
		}
	}
	return r
}

// filledVolumes returns a container's volumes that have files.
func (e engine) filledVolumes(c storedContainer) (filled []api.AnonymousVolume) {
	for target, m := range c.MountPoints {
		if dir := e.filledDir(m.Name); dir != "" {
			filled = append(filled, api.AnonymousVolume{Target: target, Name: m.Name, Dir: dir})
		}
	}
	slices.SortFunc(filled, func(a, b api.AnonymousVolume) int { return cmp.Compare(a.Target, b.Target) })
	return filled
}

// filledDir returns the directory of one of Docker's volumes, or "" if that has no files.
func (e engine) filledDir(volume string) string {
	for _, root := range e.roots {
		if dir := path.Join(root, "volumes", volume, "_data"); e.hasFiles(dir) {
			return "/" + dir
		}
	}
	return ""
}

func (e engine) hasFiles(dir string) bool {
	f, err := e.host.Open(dir)
	if err != nil {
		return false
	}
	defer f.Close()

	entries, isDir := f.(fs.ReadDirFile)
	if !isDir {
		return false
	}
	first, _ := entries.ReadDir(1)
	return len(first) > 0
}

// hasChangedSince reports whether anything in a directory was modified after a time.
func (e engine) hasChangedSince(dir string, since time.Time) (hasChanged bool) {
	_ = fs.WalkDir(e.host, path.Join(".", dir), func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil && info.ModTime().After(since) {
			hasChanged = true
			return fs.SkipAll
		}
		return nil
	})
	return hasChanged
}
