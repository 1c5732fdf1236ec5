package volumes

import (
	"cmp"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// restoring is the claim of Revert.
const restoring = "is being restored"

// Revert begins the arrival of volumes from a copy. They replace those of their names: Vacate these, and save them with Present.
// A volume that exists stays where it is. A new one becomes the directory that directories has for its name, if any.
func (as *Arrivals) Revert(
	id string, records []volume.Volume, size int64, directories map[string]string,
) (*Arrival, error) {
	records = slices.Clone(records)
	for i := range records {
		r := &records[i]
		markRestored(r, id)
		r.Options = nil // the copy, which may be a worker's, must not choose a path
		if e := as.table.find(r.Name); e != nil {
			r.Options = e.record().Options
			r.Reflinks = e.record().Reflinks
		} else if dir := directories[r.Name]; dir != "" {
			r.Options = container.DirectoryOptions(dir)
		}
	}

	return as.expect(id, restoring, records, size, func(r volume.Volume) error {
		switch e := as.table.find(r.Name); {
		case e == nil:
		case e.record().Handover.Move != "":
			return unresolved(e.record())
		case e.record().Directory() != r.Directory():
			return apierror.Conflict("volume %s was created meanwhile: try again", r.Name)
		case len(e.record().Options) > 0 && r.Directory() == "":
			return apierror.Invalid("its volume %s only refers to %s, which cannot be replaced in one step: restore to another host with --to, "+
				"or empty it and use minictl volume export --copy and import", r.Name, e.record().Options["device"])
		}
		return nil
	})
}

// Create begins the arrival of a new, plain volume from a copy. It replaces nothing.
func (as *Arrivals) Create(id string, record volume.Volume, size int64) (*Arrival, error) {
	record.Options = nil
	return as.expect(id, restoring, []volume.Volume{record}, size, func(r volume.Volume) error {
		if as.table.find(r.Name) != nil {
			return apierror.Conflict("it has a volume %s already: choose another name", r.Name)
		}
		return nil
	})
}

// Vacate refuses all further mounts of the volumes to be replaced, which has the leader stop their replicas. It returns the name of
// one that is still mounted, or "".
func (a *Arrival) Vacate() (mounted string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, r := range a.claimed {
		if e := a.arrivals.table.find(r.Name); e != nil {
			if mounts, _ := a.arrivals.table.freeze(e); mounts > 0 || len(a.arrivals.replicasAtPath(r)) > 0 {
				mounted = cmp.Or(mounted, r.Name)
			}
			if !a.vacated {
				a.arrivals.table.publish(r.Name, events.ActionUpdate, nil)
			}
		}
	}
	a.vacated = true
	return mounted
}

// Present begins a copy of each volume to be replaced that has files. They must be vacant.
func (a *Arrival) Present() (all []*Reading) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, r := range a.claimed {
		if dir := a.arrivals.storage.contentsOf(&r); volume.HasFiles(dir) {
			if e := a.arrivals.table.find(r.Name); e != nil {
				all = append(all, a.arrivals.readings.reading(e, dir, func() {}))
			}
		}
	}
	return all
}

// Supersede retires a volume, if it still has that identity, because the named host has a later generation of its data.
func (ds *Departures) Supersede(name, id, host string) (done bool, err error) {
	e := ds.table.find(name)
	if e == nil {
		return false, nil
	}

	err = ds.table.amend(e, func(r *volume.Volume) {
		if done = r.Identity() == id && r.MovedTo == ""; done {
			r.MovedTo, r.Superseded, r.For = host, true, ""
		}
	})
	if errdefs.IsNotFound(err) {
		return false, nil
	}
	return done, err
}
