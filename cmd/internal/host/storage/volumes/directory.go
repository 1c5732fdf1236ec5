package volumes

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// This file has what a restore does differently for a volume that is a directory of the host.

// contentsOf returns where a volume's files are while it is not mounted.
func (v *Volumes) contentsOf(r *volume.Volume) string { return cmp.Or(r.Directory(), v.Path(r.Name)) }

// installableAt is installable for a volume that may be a directory.
func (v *Volumes) installableAt(r volume.Volume) error {
	dir := r.Directory()
	if dir == "" {
		return v.installable(r.Name)
	}

	if err := v.CheckDirectory(r.Name, dir); err != nil {
		return err
	}
	e := v.find(r.Name)

	place := volume.PlaceOf(&v.guard, dir)
	isInside := func(m container.Mount) bool { return slices.Contains(v.place(m), place[0]) }
	users := v.Writers([]*Reading{{was: &r}})
	for id, run := range v.running() {
		if slices.ContainsFunc(run.spec.Mounts, isInside) {
			users = append(users, id)
		}
	}
	for _, id := range users {
		if e == nil || !slices.Contains(v.usersOf(e), id) {
			// Only the volume's own users are stopped for a restore. This one would be left with the replaced files.
			return apierror.Conflict("container %.12s uses %s by another mount: stop it first", id, dir)
		}
	}
	return nil
}

// CheckDirectory returns an error if a restore cannot put the named volume's files into dir.
func (v *Volumes) CheckDirectory(name, dir string) error {
	switch {
	case !volume.HasFiles(dir):
		return nil
	case v.find(name) == nil:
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
		isInside := a.v.local.AssemblesInside(a.id, r.Name, r.Directory())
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

func (v *Volumes) installContents(transfer string, r volume.Volume) error {
	if dir := r.Directory(); dir != "" {
		return v.local.InstallDirectory(transfer, r.Name, dir)
	}
	if r.Reflinks {
		return v.local.InstallFileSystem(transfer, r.Name)
	}
	return v.local.Install(transfer, r.Name)
}

// createDirectory creates the missing source of a bind mount that a volume replaces. Once that has been used, a missing one is lost data.
func (v *Volumes) createDirectory(r *volume.Volume) error {
	dir := r.Directory()
	if dir == "" || r.Labels[container.BindLabel] != container.BindCreate || !r.Unused {
		return nil
	}
	return v.guard.Do(dir, func() error { return os.MkdirAll(dir, 0o755) })
}

// createSubpath is createDirectory for a bind mount of a path inside a mounted volume. If it fails, the container's start says why.
func (v *Volumes) createSubpath(m container.Mount) {
	if m.Subpath == "" || m.Labels[container.CreateSubpathLabel] == "" {
		return
	}
	if root, err := os.OpenRoot(v.Path(m.Name)); err == nil {
		defer root.Close()
		_ = root.MkdirAll(m.Subpath, 0o755)
	}
}

func isDirectory(r volume.Volume) bool { return r.Directory() != "" }

// blockUnfinished keeps containers off the volumes of a restore that is committed, but could not be installed.
func (v *Volumes) blockUnfinished(c receipt, cause error) {
	v.cfg.Log.Error("cannot finish a restore; remove the cause, and restart the daemon", "err", cause)
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, r := range c.Pending {
		v.claims[r.Name] = &claim{why: fmt.Sprintf("has an unfinished restore (%v), which a restart of the daemon resumes", cause), frozen: true}
	}
}
