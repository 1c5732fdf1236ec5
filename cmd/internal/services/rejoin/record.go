package rejoin

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/wait"
)

// checkEvery is how often the record is compared with the cluster's services.
const checkEvery = 2 * time.Second

// entry is a service of which this worker ran a replica in an epoch that it has left, or is about to.
type entry struct {
	api.DroppedService
	Epoch   string         `json:"epoch"`
	Rev     store.Revision `json:"rev"`               // of the service, in Epoch
	Missing bool           `json:"missing,omitempty"` // the next epoch was found to lack it
}

// Record keeps the services that a worker has lost by rejoining, until they exist again or a user dismisses them. It is safe for
// concurrent use.
type Record struct {
	path string
	mu   sync.Mutex // serializes change
}

// NewRecord returns the record at path. The file exists only while there are entries.
func NewRecord(path string) *Record { return &Record{path: path} }

// Note records the services that a worker runs, before it leaves an epoch.
func (r *Record) Note(ctx context.Context, s store.Store, self node.ID, epoch string) error {
	tasks, err := Running(ctx, s, false)
	if err != nil {
		return err
	}

	var run []entry
	for _, t := range tasks {
		if t.Node != string(self) || t.Spec.ContainerSpec == nil || slices.ContainsFunc(run, func(e entry) bool { return e.Name == t.Name }) {
			continue
		}

		service, _, err := store.Get(ctx, s, object.KeyService+t.Service, false)
		if err != nil {
			return err
		}

		e := entry{DroppedService: api.DroppedService{Name: t.Name, Image: t.Spec.ContainerSpec.Image}, Epoch: epoch, Rev: service.Rev}
		for _, m := range t.Mounts() {
			if m.Type == mount.TypeVolume && m.Source != "" {
				e.Volumes = append(e.Volumes, m.Source)
			}
		}
		run = append(run, e)
	}

	return r.change(func(old []entry) []entry {
		return append(slices.DeleteFunc(old, func(e entry) bool { return e.Epoch == epoch && !e.Missing }), run...)
	})
}

// Dropped returns the services that the cluster lacks.
func (r *Record) Dropped() (out []api.DroppedService) {
	for _, e := range r.load() {
		if e.Missing {
			out = append(out, e.DroppedService)
		}
	}
	return out
}

// Dismiss forgets what Dropped returns.
func (r *Record) Dismiss() error {
	return r.change(func(old []entry) []entry { return slices.DeleteFunc(old, func(e entry) bool { return e.Missing }) })
}

// Run keeps the record in step with the cluster until ctx ends.
func (r *Record) Run(ctx context.Context, s store.Store, epoch func() string) {
	for range wait.Every(ctx, checkEvery) {
		_ = r.check(ctx, s, epoch) // without a leader, the next round does
	}
}

// check drops the services that the cluster has, or has seen and removed, and marks the others as missing.
func (r *Record) check(ctx context.Context, s store.Store, epoch func() string) error {
	now, list := epoch(), r.load()
	open := func(e entry) bool { return e.Epoch != now || e.Missing }
	if !slices.ContainsFunc(list, open) {
		return nil
	}

	// The store is empty for a moment after a rejoin, so only the leader can tell that a service is missing.
	fresh := slices.ContainsFunc(list, func(e entry) bool { return open(e) && !e.Missing })
	services, err := object.Services(ctx, s, fresh)
	if err != nil {
		return err
	}

	var last takeover.Record
	if _, err := store.GetJSON(ctx, s, keyspace.Takeover, fresh, &last); err != nil || epoch() != now {
		return err
	}

	return r.change(func(old []entry) (kept []entry) {
		for _, e := range old {
			exists := slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Name == e.Name })
			if seen, known := last.Decided[e.Epoch]; open(e) && (exists || known && e.Rev <= seen) {
				continue
			}
			e.Missing = open(e)
			kept = append(kept, e)
		}
		return kept
	})
}

// load returns the entries. An unreadable file has none: it must not keep a host out of its cluster.
func (r *Record) load() (list []entry) {
	b, err := os.ReadFile(r.path)
	if err != nil || json.Unmarshal(b, &list) != nil {
		return nil
	}
	return list
}

func (r *Record) change(edit func([]entry) []entry) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	was, _ := json.Marshal(r.load()) // strings and numbers always encode
	list := edit(r.load())
	now, _ := json.Marshal(list)

	var err error
	if len(list) == 0 {
		err = statedir.RemoveFile(r.path)
	} else if !slices.Equal(was, now) {
		err = atomicfile.Write(r.path, now)
	}
	if err != nil {
		return fmt.Errorf("save the services that this host ran before it rejoined: %w", err)
	}
	return nil
}
