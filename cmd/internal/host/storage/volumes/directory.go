package volumes

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// This file has what a restore does differently for a volume that is a directory of the host.

// contentsOf returns where a volume's files are while it is not mounted.
func (s *Storage) contentsOf(r *volume.Volume) string { return cmp.Or(r.Directory(), s.Path(r.Name)) }

// installableAt is installable for a volume that may be a directory. willVacate lets the replicas pass that Vacate waits for.
func (as *Arrivals) installableAt(r volume.Volume, willVacate bool) error {
	dir := r.Directory()
	if dir == "" {
		return as.installable(r.Name)
	}

	if err := as.CheckDirectory(r.Name, dir); err != nil {
		return err
	}
	e := as.table.find(r.Name)

	place := volume.PlaceOf(as.guard, dir)
	isInside := func(m container.Mount) bool { return slices.Contains(as.storage.place(m), place[0]) }
	users := as.readings.Writers([]*Reading{{was: &r}})
	for id, run := range as.runs.running() {
		if slices.ContainsFunc(run.spec.Mounts, isInside) {
			users = append(users, id)
		}
	}
	if willVacate && e != nil {
		replicas := as.replicasAtPath(r)
		users = slices.DeleteFunc(users, func(id string) bool { return slices.Contains(replicas, id) })
	}
	for _, id := range users {
		if e == nil || !slices.Contains(as.table.usersOf(e), id) {
			// No restore stops this one, so it would be left with the replaced files.
			return apierror.Conflict("container %.12s uses %s by another mount: stop it first", id, dir)
		}
	}
	return nil
}

// replicasAtPath returns the running containers of services that have bind mounts of the directory for which a volume stands. The
// leader stops them while that volume is restored.
func (as *Arrivals) replicasAtPath(r volume.Volume) (ids []string) {
	bindsIt := func(m container.Mount) bool { return m.Type == mount.TypeBind && api.IsVolumeOfPath(r.Name, m.Source) }
	for id, run := range as.runs.running() {
		if isDirectory(r) && slices.ContainsFunc(run.spec.Mounts, bindsIt) && writers.Replica(&run.spec) != "" {
			ids = append(ids, id)
		}
	}
	return ids
}

// CheckDirectory returns an error if a restore cannot put the named volume's files into dir.
func (as *Arrivals) CheckDirectory(name, dir string) error {
	switch {
	case !volume.HasFiles(dir):
		return nil
	case as.table.find(name) == nil:
		return apierror.Conflict("%s has files that belong to no volume: move them away first", dir)
	case !volume.Replaceable(dir):
		return apierror.Conflict("%s involves a mount or a symlink, and cannot be replaced in one step: "+
			"stop its services and move its files away, or choose another host", dir)
	}
	return nil
}

// markDirectories ties the new records to the assembled directories, so that the replaced ones never pass for them. a.mu must be held.
func (a *Arrival) markDirectories() (err error) {
	for i := range a.claimed {
		r := &a.claimed[i]
		if r.Directory() == "" {
			continue
		}
		marked := a.place().Path(r.Name)
		isInside := a.arrivals.local.AssemblesInside(a.id, r.Name, r.Directory())
		if isInside {
			marked = r.Directory()
		}
		if isInside == volume.Replaceable(r.Directory()) {
			return apierror.Conflict("%s was mounted or unmounted meanwhile: repeat the command", r.Directory())
		}
		r.Mark, r.System, err = volume.Mark(marked)
		if err != nil {
			return err
		}
		r.Unused = r.Mark == ""
	}
	return nil
}

func (as *Arrivals) installContents(transfer string, r volume.Volume) error {
	if dir := r.Directory(); dir != "" {
		return as.local.InstallDirectory(transfer, r.Name, dir)
	}
	if r.Reflinks {
		return as.local.InstallFileSystem(transfer, r.Name)
	}
	return as.local.Install(transfer, r.Name)
}

// createDirectory creates the missing source of a bind mount that a volume replaces. Once that has been used, a missing one is lost data.
func (s *Storage) createDirectory(r *volume.Volume) error {
	dir := r.Directory()
	if dir == "" || r.Manifest.Bind != manifest.BindCreate || !r.Unused {
		return nil
	}
	return s.guard.Do(dir, func() error { return os.MkdirAll(dir, 0o755) })
}

// createSubpath is createDirectory for a bind mount of a path inside a mounted volume. If it fails, the container's start says why.
func (s *Storage) createSubpath(m container.Mount) {
	if m.Subpath == "" || !m.CreateSubpath {
		return
	}
	if root, err := os.OpenRoot(s.Path(m.Name)); err == nil {
		defer root.Close()
		_ = root.MkdirAll(m.Subpath, 0o755)
	}
}

func isDirectory(r volume.Volume) bool { return r.Directory() != "" }

// blockUnfinished keeps containers off the volumes of a restore that is committed, but could not be installed.
func (as *Arrivals) blockUnfinished(c receipt, cause error) {
	as.log.Error("cannot finish a restore; remove the cause, and restart the daemon", "err", cause)
	why := fmt.Sprintf("has an unfinished restore (%v), which a restart of the daemon resumes", cause)
	as.table.block(c.Pending, why)
}
