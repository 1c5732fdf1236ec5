package volumes

import (
	"errors"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

// Departures hands volumes over to other hosts, and retires the copies that stay here.
type Departures struct {
	dir     string // parent directory of the volumes
	table   *table
	storage *Storage
}

// Departure is a volume that is being copied to another host. It cannot be removed until Close.
type Departure struct {
	*mirror.Sender
	table   *table
	storage *Storage
	e       *entry
	size    int64 // the last result of Size
}

// Depart begins a volume's move to the named host.
func (ds *Departures) Depart(name, host string) (*Departure, error) {
	if err := ds.table.claim(name, "is moving to "+host); err != nil {
		return nil, err
	}

	e := ds.table.find(name)
	if err := movable(name, e, host); err != nil {
		ds.table.unclaim(name)
		return nil, err
	}
	ds.table.markMoving(name)
	sender := mirror.NewSender(ds.storage.Path(name), ds.dir)
	return &Departure{Sender: sender, table: ds.table, storage: ds.storage, e: e}, nil
}

func movable(name string, e *entry, target string) error {
	if e == nil {
		return notFound(name)
	}

	switch r := e.record(); {
	case r.MovedTo != "":
		return retired(r)
	case volume.Portable(r.Options):
		return apierror.Invalid("volume %s is of type %s and keeps nothing on a host's disks: create it on the other host with the same options",
			name, r.Options["type"])
	case r.ReplacesBind():
		// Without --from, the restore would prefer a manager's older copy to a worker's.
		return apierror.Invalid("volume %s is the directory %s. Stop the services that use it, run these commands, and start them again:\n"+
			"    minictl volume copy %[1]s %[3]s\n"+
			"    minictl volume restore %[1]s --from %[3]s --to %[3]s\n"+
			"If it is a relative mount, its whole project has to move. Then stop all of its services, also copy its folder to the same "+
			"path on %[3]s, give its writable relative mounts x-mount: host, and start it with:\n"+
			"    minictl deploy --home %[3]s --switch-storage", name, r.Directory(), target)
	case len(r.Options) > 0:
		return apierror.Invalid("volume %s only refers to %s on its host: copy that with minictl volume export and import, "+
			"then use minictl service bind", name, r.Options["device"])
	}
	return nil
}

func retired(r *volume.Volume) error {
	if r.Superseded {
		return apierror.Conflict("volume %s is superseded by the one on %s, but may have data that is missing there: mount it read-only, "+
			"save it with minictl volume export --force %[1]s, or remove it with minictl volume rm %[1]s", r.Name, r.MovedTo)
	}
	return apierror.Conflict("volume %s has moved to %s, and the copy here is out of date: mount it read-only, "+
		"bring it back with minictl volume move %[1]s self, or remove it with minictl volume rm %[1]s", r.Name, r.MovedTo)
}

func unresolved(r *volume.Volume) error {
	return apierror.Conflict("volume %s may be the only copy, because %s has not confirmed its move: "+
		"bring that host back, or give it up with minictl node rm %[2]s on a manager", r.Name, r.MovedTo)
}

// Record returns the record that the volume gets on its new host.
func (d *Departure) Record() volume.Volume {
	d.e.op.Lock() // wait for an AdvanceHistory that has not seen the claim
	defer d.e.op.Unlock()
	return d.e.essence()
}

// Size returns the disk space that the volume takes, in bytes.
func (d *Departure) Size() (_ int64, err error) {
	d.size, err = d.storage.allocated(d.e.Name)
	return d.size, err
}

// Freeze refuses all further mounts until Close, and reports whether the last one has ended. Exports may go on.
func (d *Departure) Freeze() (idle bool) {
	mounts, exports := d.table.freeze(d.e)
	return mounts == exports
}

// Retire durably gives the volume up. It cannot be removed until Resolve tells whether the other host has taken it.
func (d *Departure) Retire(host string, h volume.Handover) error {
	return d.table.amend(d.e, func(r *volume.Volume) {
		r.MovedTo, r.Handover, r.For = host, h, ""
		r.Leftover = volume.Leftover{Time: time.Now().UTC(), Size: d.size}
	})
}

// Close ends the departure. Unless the volume is retired, it can be used as before.
func (d *Departure) Close() {
	d.Sender.Close()
	d.table.unclaim(d.e.Name)
}

// Unresolved returns the handovers that await Resolve.
func (ds *Departures) Unresolved() map[volume.Handover]bool {
	open := map[volume.Handover]bool{}
	for _, e := range ds.table.all() {
		if h := e.record().Handover; h.Move != "" {
			open[h] = true
		}
	}
	return open
}

// Outcome is how a handover has ended.
type Outcome int

// The outcomes. Unless the volumes are Taken, they are this host's again.
const (
	Taken    Outcome = iota
	Declined         // the other host has not taken them, and never will
	Unknown          // it has left without saying. It may return with a twin, so they get a new generation
)

// Resolve ends a handover.
func (ds *Departures) Resolve(h volume.Handover, o Outcome) (err error) {
	for _, e := range ds.table.all() {
		if e.record().Handover != h {
			continue
		}
		err = errors.Join(err, ds.table.amend(e, func(r *volume.Volume) {
			r.Handover = (volume.Handover{})
			if o != Taken {
				r.MovedTo = ""
				r.Leftover = volume.Leftover{}
			}
			if o == Unknown {
				r.ID = volume.NextGeneration(r.Identity())
			}
		}))
	}
	return err
}
