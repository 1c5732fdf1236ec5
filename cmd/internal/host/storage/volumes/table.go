package volumes

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/runtime/volume"
)

// A volume's users are the containers that refer to it. A borrower is an operation of the daemon itself, such as an
// export, that has the volume mounted. A claim reserves a volume's name during a move between hosts or an import, so
// that nothing else creates or removes a volume of that name.

// table holds the volumes' records, users, mounts and claims. It stores the records, and publishes the events.
type table struct {
	events *eventlog.Feed
	db     *state.DB

	mu     sync.Mutex // guards the maps below, and every entry's maps
	byName map[string]*entry
	claims map[string]*claim
}

// entry is one volume with its users.
type entry struct {
	Name    string
	stored  atomic.Pointer[volume.Volume] // see record and update
	lookout lookout                       // inspects the volume's disk, which may hang, and caches the result

	op      sync.Mutex      // serializes create, fill, mount, unmount and remove
	users   map[string]bool // containers that reference it
	mounted map[string]bool // users that are running, and borrowers
	exports int             // borrowers that only read; guarded like the maps
	found   bool            // its directory was there before its record; guarded by op
	gone    bool            // removed, being removed, or never made; written with op and table.mu held

	yielding map[*Reading]func() // see Reading.YieldToRemoval
}

func newEntry(v volume.Volume) *entry {
	e := &entry{Name: v.Name, users: map[string]bool{}, mounted: map[string]bool{}, yielding: map[*Reading]func(){}}
	e.stored.Store(&v)
	return e
}

// record returns the volume's record, which must not be modified.
func (e *entry) record() *volume.Volume { return e.stored.Load() }

// essence returns the fields of the record that accompany the data when the volume is moved or exported.
func (e *entry) essence() volume.Volume {
	r := e.record()
	return volume.Volume{
		Name: r.Name, Created: r.Created, Labels: r.Labels, Manifest: r.Manifest, ID: r.Identity(),
		History: r.History, RevertedFrom: r.RevertedFrom, Reflinks: r.Reflinks,
	}
}

// load reads the stored records. Only Restore may call it: it takes no lock.
func (t *table) load() error {
	return state.Each(t.db, state.Volumes, func(r volume.Volume) { t.byName[r.Name] = newEntry(r) })
}

// restoreUser adds a user to a volume, if the volume exists. Only Restore may call it: it takes no lock.
func (t *table) restoreUser(name, container string, isRunning bool) (exists bool) {
	e := t.byName[name]
	if e == nil {
		return false
	}
	e.users[container] = true
	if isRunning {
		e.mounted[container] = true
	}
	return true
}

// update changes a volume's record, on disk first. e.op must be held.
func (t *table) update(e *entry, change func(*volume.Volume)) error {
	r := *e.record()
	change(&r)
	if err := t.db.Put(state.Volumes, e.Name, r); err != nil {
		return fmt.Errorf("record volume %s: %w", e.Name, err)
	}

	e.stored.Store(&r)
	return nil
}

// amend changes a volume's record, and announces that.
func (t *table) amend(e *entry, change func(*volume.Volume)) error {
	e.op.Lock()
	defer e.op.Unlock()

	if e.gone { // storing the record would bring the volume back at the next start
		return apierror.NotFound("volume %s has been removed meanwhile", e.Name)
	}
	if err := t.update(e, change); err != nil {
		return err
	}
	t.publish(e.Name, events.ActionUpdate, nil)
	return nil
}

// keep makes a volume independent of the container that it was created for. e.op must be held.
func (t *table) keep(e *entry) error {
	if e.gone || e.record().For == "" {
		return nil
	}
	return t.update(e, func(r *volume.Volume) { r.For = "" })
}

// find returns a volume by its whole name; nil if there is none.
func (t *table) find(name string) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byName[name]; e != nil && !e.gone {
		return e
	}
	return nil
}

// all returns the volumes, sorted by name.
func (t *table) all() []*entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []*entry
	for _, e := range t.byName {
		if !e.gone {
			out = append(out, e)
		}
	}
	slices.SortFunc(out, func(a, b *entry) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// usersOf lists the containers that name a volume.
func (t *table) usersOf(e *entry) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]string, 0, len(e.users))
	for id := range e.users {
		out = append(out, id)
	}
	slices.Sort(out)
	return out
}

// findOrAdd returns the entry of want's name, which may be gone, and adds user to it, unless user is empty.
// If it has added the entry, it returns with e.op held, and the caller must create the volume.
func (t *table) findOrAdd(want volume.Volume, user string) (e *entry, added bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	e = t.byName[want.Name]
	if c := t.claims[want.Name]; c != nil && e == nil {
		return nil, false, c.refuse(want.Name)
	}
	if added = e == nil; added {
		// At its first use, a device gets an ID by which the daemon later notices a missing or replaced disk. Unused is
		// set until then.
		want.Unused = want.Device() != ""
		e = newEntry(want)
		e.op.Lock() // cannot block: e is not shared yet
		t.byName[want.Name] = e
	}
	if user != "" {
		e.users[user] = true // harmless if the volume is being removed
	}
	return e, added, nil
}

// putArrived adds or replaces the record of a volume whose data has been received and put in place. It ends the claim
// on the name in the same step.
func (t *table) putArrived(r volume.Volume) (isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	e := t.byName[r.Name]
	if e != nil {
		e.stored.Store(&r)
		e.lookout.last.Store(nil) // the cached result describes the replaced data
	} else {
		t.byName[r.Name] = newEntry(r)
	}
	delete(t.claims, r.Name)
	return e == nil
}

func (t *table) release(e *entry, user string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(e.users, user)
	delete(e.mounted, user)
}

func (t *table) addMount(e *entry, container string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e.mounted[container] = true
}

func (t *table) removeMount(e *entry, container string) (wasMounted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	wasMounted = e.mounted[container]
	delete(e.mounted, container)
	return wasMounted
}

func (t *table) isMounted(e *entry) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(e.mounted) > 0
}

func (t *table) countExport(e *entry, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e.exports += n
}

// hasWritingBorrower reports whether the daemon itself has a volume mounted, other than to export or copy it.
func (t *table) hasWritingBorrower(e *entry) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	borrowers := 0
	for id := range e.mounted {
		if !e.users[id] {
			borrowers++
		}
	}
	return borrowers > e.exports
}

// condemn marks a volume as gone if it may be removed. e.op must be held, so a request to create or use the volume
// waits until the removal has ended.
func (t *table) condemn(e *entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	switch c := t.claims[e.Name]; {
	case e.gone:
		return notFound(e.Name)
	case len(e.users) > 0:
		return inUse(e.Name, slices.Sorted(maps.Keys(e.users)))
	case c != nil:
		return c.refuse(e.Name)
	case e.record().Handover.Move != "": // the volume was moved, and its new host has not confirmed the move
		return unresolved(e.record())
	case len(e.mounted) > 0:
		return apierror.Conflict("remove %s: volume is being exported or copied", e.Name)
	}

	e.gone = true
	return nil
}

// cancelRemoval undoes condemn. e.op must be held.
func (t *table) cancelRemoval(e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e.gone = false
}

// forget takes a volume out of the table. e.op must be held.
func (t *table) forget(e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e.gone = true
	delete(t.byName, e.Name)
}

func notFound(name string) error { return apierror.NotFound("get %s: no such volume", name) }

func inUse(name string, users []string) error {
	return apierror.Conflict("remove %s: volume is in use - [%s]", name, strings.Join(users, ", "))
}

// publish publishes a volume event. It takes ownership of attrs, which may be nil.
func (t *table) publish(name string, action events.Action, attrs map[string]string) {
	if attrs == nil {
		attrs = map[string]string{}
	}
	attrs["driver"] = volume.Driver
	actor := events.Actor{ID: name, Attributes: attrs}
	t.events.Publish(events.Message{Type: events.VolumeEventType, Action: action, Actor: actor})
}
