package volumes

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
)

// This file gathers the facts on which package writers decides.

// describeNewcomer returns the facts about a container that is about to start.
func (rs *Runs) describeNewcomer(ctx context.Context, r *run) *writers.Container {
	return &writers.Container{
		Spec:     &r.spec,
		Mounts:   r.mounts(),
		Commands: sync.OnceValue(func() []writers.Command { return rs.commandsBeforeStart(ctx, &r.spec) }),
	}
}

// describeHolder returns the facts about a container that has been admitted.
func (rs *Runs) describeHolder(r *run) *writers.Container {
	return &writers.Container{
		Spec:      &r.spec,
		Mounts:    r.mounts(),
		Commands:  r.commands,
		Processes: sync.OnceValue(func() []process.Process { return rs.processesOf(r) }),
		Started:   r.pid != 0,
		Age:       time.Since(r.since).Abs(), // the clock may have been set back since an earlier daemon started it
	}
}

// locateMounts finds the storage of a container's writable mounts. pid is 0 if the container has no process.
func (rs *Runs) locateMounts(s *container.Spec, pid int) (mounts []writers.Mount) {
	for _, m := range writable(s) {
		located := writers.Mount{Source: cmp.Or(m.Name, m.Source), Target: m.Target}
		if m.Type == mount.TypeBind && pid != 0 {
			located.Place = volume.PlaceOfBind(rs.guard, m.Source, rs.processRoot(pid), m.Target)
		} else {
			located.Place = rs.storage.place(m)
		}
		mounts = append(mounts, located)
	}
	return mounts
}

// presentPlaces returns the places of a container's writable mounts. Every copy asks for those of all containers, so a volume is looked
// up only until the container has started. From then on it stays in place, unlike a bind's source.
func (rs *Runs) presentPlaces(r *run) (places []volume.Place) {
	for i, m := range writable(&r.spec) {
		if r.pid != 0 && m.Type != mount.TypeBind {
			places = append(places, r.mounts()[i].Place)
		} else {
			places = append(places, rs.storage.place(m))
		}
	}
	return places
}

// processesOf gives up after a while, because the command line of a process cannot be read while it hangs in a mapped file.
func (rs *Runs) processesOf(r *run) []process.Process {
	var found []process.Process
	err := rs.guard.Run(rs.processRoot(r.pid), fstimeout.Limit, func(func()) error {
		found = rs.processes(r.pid)
		return nil
	})
	if err != nil {
		return nil
	}
	return found
}

// commandsBeforeStart returns the commands of a container that does not run. Mounting its root is expensive, so the result is kept
// for as long as the container waits.
func (rs *Runs) commandsBeforeStart(ctx context.Context, s *container.Spec) []writers.Command {
	rs.mu.Lock()
	known, found := rs.waiting[s.ID]
	rs.mu.Unlock()
	if found && time.Since(known.readAt) < rereadScriptsAfter {
		return known.commands
	}

	var commands []writers.Command
	err := rs.rootFS(ctx, s.ID, func(root string) error {
		commands = writers.Commands(s, rs.fileReader(s, root))
		return nil
	})
	if err != nil {
		rs.log.Warn("cannot read a container's start scripts", "container", s.ID, "err", err)
		return writers.Commands(s, nil)
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()
	maps.DeleteFunc(rs.waiting, func(_ string, c cachedCommands) bool {
		return time.Since(c.readAt) >= rereadScriptsAfter
	})
	rs.waiting[s.ID] = cachedCommands{commands: commands, readAt: time.Now()}
	return commands
}

// rereadScriptsAfter is how long cachedCommands are valid. A user may edit a script that is mounted.
const rereadScriptsAfter = time.Minute

type cachedCommands struct {
	commands []writers.Command
	readAt   time.Time
}

// fileReader reads a container's files from its root directory, or from the source of the mount that covers them.
func (rs *Runs) fileReader(s *container.Spec, root string) writers.ReadFile {
	return func(file string) []byte {
		var covering container.Mount
		for _, m := range s.Mounts {
			if strings.HasPrefix(file+"/", m.Target+"/") && len(m.Target) > len(covering.Target) {
				covering = m
			}
		}

		dir, below := covering.Source, strings.TrimPrefix(file, covering.Target)
		switch {
		case covering.Target == "":
			return readScript(root, file)
		case covering.Type == mount.TypeVolume:
			dir, below = rs.storage.Path(covering.Name), filepath.Join(covering.Subpath, below)
		case below == "": // the file itself is mounted
			dir, below = "/", covering.Source
		}

		var text []byte
		err := rs.guard.Do(filepath.Join(dir, below), func() error { text = readScript(dir, below); return nil })
		if err != nil {
			return nil
		}
		return text
	}
}

// readScript returns the beginning of a file, or nil. Symbolic links cannot lead out of dir.
func readScript(dir, file string) []byte {
	root, err := archive.Open(dir)
	if err != nil {
		return nil
	}
	defer root.Close()

	text, _ := root.Head(file, writers.MaxScript)
	return text
}
