package volumes

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"

	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/volume"
)

// importing is the claim of VolumeImport.
const importing = "is being imported"

// Inventory reports which volumes this host has, and whether their data is present.
type Inventory struct {
	log     *slog.Logger
	local   *volume.Local
	guard   *fstimeout.Guard
	table   *table
	storage *Storage
}

// Instances returns the named volumes, sorted by name. Those that are being imported count, so that replicas wait for them.
// Of a disk that hangs it tells what was last seen.
func (inv *Inventory) Instances() []volume.Instance {
	inv.survey()
	return inv.table.recorded()
}

// watched reports whether a volume's data may be missing while its record is there.
func watched(r *volume.Volume) bool { return r.Mark != "" || r.Inherited() }

// survey looks at the data that is outside the data root.
func (inv *Inventory) survey() {
	var looks []<-chan struct{}
	for _, e := range inv.table.all() {
		if watched(e.record()) {
			looks = append(looks, e.lookout.look(func() sight { return inv.see(e) }))
		}
	}

	for _, over := range looks {
		<-over
	}
}

// see returns what is in the place of a volume's data, or what was last there if that does not answer.
func (inv *Inventory) see(e *entry) sight {
	last := e.lookout.last.Load()
	if last != nil && *last == (sight{}) && inv.guard.Served(cmp.Or(e.record().Device(), inv.storage.Path(e.Name))) {
		return *last // it is still mounted, and each question to a server takes a process
	}

	r, err := inv.look(e)
	switch {
	case err != nil:
		return *cmp.Or(last, &sight{})
	case r.Inherited() && !r.Unmounted && r.Fillable(): // nothing is written to a read-only device
		inv.adopt(e)
	}
	return sight{r.Substitute, r.Unmounted}
}

// look checks whether a volume's data is there. That may wait for a disk, so no lock must be held.
func (inv *Inventory) look(e *entry) (volume.Volume, error) {
	if err := inv.storage.reach(e); err != nil {
		return volume.Volume{}, err
	}

	r := inv.local.Look(*e.record(), inv.table.isMounted(e))
	if r.Unmounted || r.Substitute != "" { // the last container may just have ended
		r = inv.local.Look(*e.record(), inv.table.isMounted(e))
	}
	return r, nil
}

func (t *table) recorded() []volume.Instance {
	t.mu.Lock()
	defer t.mu.Unlock()

	out := []volume.Instance{}
	for name, e := range t.byName {
		if r := *e.record(); !r.Anonymous() { // even while it is being removed, which may fail
			if seen := e.lookout.last.Load(); seen != nil && watched(&r) {
				r.Substitute, r.Unmounted = seen.substitute, seen.unmounted
			}

			c := r.Instance()
			if claim := t.claims[name]; claim != nil {
				c.Importing = claim.why == importing
				c.Converting = claim.why == converting && claim.frozen
				c.Restoring = c.Converting || (claim.why == restoring && claim.frozen)
			}
			out = append(out, c)
		}
	}
	for name, c := range t.claims {
		if c.why == importing && t.byName[name] == nil {
			out = append(out, volume.Instance{Name: name, Importing: true})
		}
	}

	slices.SortFunc(out, func(a, b volume.Instance) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Instance returns one volume, which may be anonymous. It waits for its disk, and returns a *fstimeout.Error if that does not answer.
func (inv *Inventory) Instance(name string) (volume.Instance, error) {
	e := inv.table.find(name)
	if e == nil {
		return volume.Instance{}, notFound(name)
	}

	r, err := inv.look(e)
	return r.Instance(), err
}
