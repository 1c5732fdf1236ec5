package agent

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/volume"
)

// Volumes lists this host's named volumes.
type Volumes interface {
	Instances() []volume.Instance
	// Instance waits for the volume's disk, unlike Instances. It fails if there is no such volume, or with a *fstimeout.Error.
	Instance(name string) (volume.Instance, error)
}

// CheckVolumes refuses to prepare a task whose volumes here are not those that it is bound to. The leader may have gone by an
// old report. The engine would make an empty volume for a missing one, and the predecessor would be stopped in vain.
func CheckVolumes(volumes Volumes, t *object.Task) error {
	for name, id := range t.Volumes {
		c, err := volumes.Instance(name)
		if fstimeout.Is(err) {
			return err
		}
		if err != nil {
			return fmt.Errorf("volume %s is missing on this host", name)
		}
		if err := c.Check(id); err != nil {
			return err
		}
	}
	return nil
}

// followVolumes keeps the store's report of this host's volumes true. It compares periodically, because a join, a takeover
// and a restore replace the store.
func (a *Agent) followVolumes(ctx context.Context) {
	volumeEvents := a.cfg.Containers.FollowEvents(ctx, filters.Set{"type": {string(events.VolumeEventType): true}})

	tick := time.NewTicker(compareEvery)
	defer tick.Stop()

	r := removals{known: map[string][]volume.Instance{}}
	var memory object.Storage
	for {
		here := a.cfg.Volumes.Instances()
		r.see(here)
		memory.MemoryInUse = a.memoryToReport(memory.MemoryInUse)
		memory.StackMemory = a.stackMemoryToReport(memory.StackMemory)
		size, err := a.reportVolumes(ctx, here, r.gone, memory)
		if err != nil {
			a.log.Debug("cannot report volumes; will retry", "err", err)
		} else {
			r.forgetOldest()
		}
		copiesDueAt := time.Now().Add(min(time.Duration(size)*pausePerByte, compareEvery))

		select {
		case m, open := <-volumeEvents:
			if !open {
				return
			}
			r.note(m)
			if m.Action == events.ActionCopy {
				r.noteCopies(volumeEvents, copiesDueAt)
			}
			r.noteBacklog(volumeEvents)
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// removals remembers the volumes that a user removed. One that is missing when the daemon starts, or that has a new identity
// because its directory was lost, is not among them.
type removals struct {
	known map[string][]volume.Instance // by name: the copies seen since the last removal
	gone  []volume.Instance
}

// maxRemovals bounds the memory of a host that makes and removes volumes all day.
const maxRemovals = 1000

// forgetOldest must follow a report, which has ended the bindings to those volumes.
func (r *removals) forgetOldest() { r.gone = r.gone[max(0, len(r.gone)-maxRemovals):] }

// note takes note of an event.
func (r *removals) note(event events.Message) {
	if event.Action == events.ActionDestroy {
		r.gone = append(r.gone, r.known[event.Actor.ID]...)
		delete(r.known, event.Actor.ID)
	}
}

const (
	// pausePerByte is how long new copies wait after a report, for each of its bytes. A report lists all of a host's volumes and copies,
	// and every manager stores and decodes it. With one for each copy, the work of a backup would grow with the square of the volumes.
	pausePerByte = 2 * time.Microsecond
	// backlogTime is how long noteBacklog reads events.
	backlogTime = time.Millisecond
)

// noteCopies takes note of events until dueAt, so that one report serves many copies. Any other event ends the wait.
func (r *removals) noteCopies(volumeEvents <-chan events.Message, dueAt time.Time) {
	for end := time.After(time.Until(dueAt)); ; {
		select {
		case event, open := <-volumeEvents:
			r.note(event)
			if !open || event.Action != events.ActionCopy {
				return
			}
		case <-end:
			return
		}
	}
}

// noteBacklog takes note of the events that came during the last report, so that the next one serves them all.
func (r *removals) noteBacklog(volumeEvents <-chan events.Message) {
	for end := time.After(backlogTime); ; {
		select {
		case event, open := <-volumeEvents:
			if !open {
				return
			}
			r.note(event)
		case <-end:
			return
		}
	}
}

// see takes note of the volumes that exist after the events so far.
func (r *removals) see(here []volume.Instance) {
	exists := map[volume.Instance]bool{}
	for _, c := range here {
		identity := volume.Instance{Name: c.Name, ID: c.ID}
		exists[identity] = true
		r.known[c.Name] = slices.DeleteFunc(r.known[c.Name], func(o volume.Instance) bool { return o == identity })
		if c.MovedTo == "" { // the source of a move does not count: its data lives on
			r.known[c.Name] = append(r.known[c.Name], identity)
		}
	}
	r.gone = slices.DeleteFunc(r.gone, func(o volume.Instance) bool { return exists[o] })
}

// reportVolumes writes this host's volumes if the store has others, and ends the bindings to those that were removed. storage has
// the report's figures of memory. It returns the report's size in bytes.
func (a *Agent) reportVolumes(ctx context.Context, here, removed []volume.Instance, storage object.Storage) (size int, err error) {
	self := a.cfg.Node()
	txns, err := a.unbind(ctx, self, removed)
	if err != nil {
		return 0, err
	}

	storage.Instances = here
	if a.cfg.Snapshots != nil {
		storage.Snapshots = a.cfg.Snapshots()
	}
	if a.cfg.Room != nil {
		storage.Room = a.cfg.Room()
	}
	storage.DiskFull = a.cfg.DiskFull != nil && a.cfg.DiskFull()

	report, err := object.Put(object.KeyStorage+self, storage)
	if err != nil {
		return 0, err
	}
	known, _, err := store.Get(ctx, a.cfg.Store, report.Key, a.storeIsFull())
	isUpToDate := bytes.Equal(known.Value, report.Value) && len(txns) == 0
	if err != nil || isUpToDate {
		return len(report.Value), err
	}

	// The report is in the first transaction. While the store lists a volume, the leader would bind a replica to it again.
	if len(txns) == 0 {
		txns = []store.Txn{{}}
	}
	txns[0].Then = append(txns[0].Then, report)
	for _, txn := range txns {
		if _, err := a.cfg.Store.Txn(ctx, txn); err != nil {
			return len(report.Value), err
		}
	}
	return len(report.Value), nil
}

// unbindsPerTxn leaves most of a transaction to the report, however many volumes were removed.
const unbindsPerTxn = 100

// unbind returns the transactions that end the bindings to removed volumes, or mark them if their service exists.
func (a *Agent) unbind(ctx context.Context, self string, removed []volume.Instance) (txns []store.Txn, err error) {
	if len(removed) == 0 {
		return nil, nil
	}

	bindings, err := object.Bindings(ctx, a.cfg.Store, false)
	bindings = slices.DeleteFunc(bindings, func(b *object.Binding) bool {
		return b.Node != self || b.RemovedFrom != "" || !slices.Contains(removed, volume.Instance{Name: b.Volume, ID: b.ID})
	})
	if len(bindings) == 0 {
		return nil, err
	}
	services, err := object.Services(ctx, a.cfg.Store, false)
	if err != nil {
		return nil, err
	}

	for batch := range slices.Chunk(bindings, unbindsPerTxn) {
		var txn store.Txn
		for _, b := range batch {
			op := store.Op{Key: b.Key(), Delete: true}
			if i := slices.IndexFunc(services, func(s *object.Service) bool { return s.Spec.Name == b.Service }); i >= 0 {
				b.RemovedFrom = services[i].ID
				if op, err = object.Put(b.Key(), b); err != nil {
					return nil, err
				}
			}
			txn.If = append(txn.If, store.Cond{Key: b.Key(), Rev: b.Rev})
			txn.Then = append(txn.Then, op)
		}
		txns = append(txns, txn)
	}
	return txns, nil
}
