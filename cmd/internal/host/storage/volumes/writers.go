package volumes

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
)

// Runs tracks the containers that start or run, and refuses a start that conflicts with another writer of its storage.
type Runs struct {
	log         *slog.Logger
	guard       *fstimeout.Guard
	storage     *Storage
	rootFS      func(ctx context.Context, container string, fn func(root string) error) error
	processes   func(pid int) []process.Process
	processRoot func(pid int) string // tests have no containers

	mu          sync.Mutex // guards the maps below
	byContainer map[string]*run
	waiting     map[string]cachedCommands // by container
}

// run is a container from the beginning of its start until its process has ended. It is replaced, and never modified.
type run struct {
	spec  container.Spec
	terms volume.MountRequirements
	pid   int       // 0 until the process has started
	since time.Time // when the container was admitted, or with a pid, when it started
	// judged is closed once Admit has decided. It is nil in the run of a container that was admitted.
	judged chan struct{}

	// These are computed once, when first needed.
	mounts   func() []writers.Mount
	commands func() []writers.Command
}

func (rs *Runs) newRun(s container.Spec, terms volume.MountRequirements, pid int, since time.Time) *run {
	r := &run{spec: s, terms: terms, pid: pid, since: since}
	r.mounts = sync.OnceValue(func() []writers.Mount { return rs.locateMounts(&s, pid) })
	r.commands = sync.OnceValue(func() []writers.Command {
		return writers.Commands(&s, rs.fileReader(&s, rs.processRoot(pid)))
	})
	return r
}

// restoreRun records a container that an earlier daemon has started. Only Restore may call it: it takes no lock.
func (rs *Runs) restoreRun(c state.Container) {
	rs.byContainer[c.Spec.ID] = rs.newRun(c.Spec, volume.MountRequirements{}, c.Status.Pid, c.Status.StartedAt)
}

// Admit begins a container's run, which Unmount ends. It returns a *volume.BusyError if a predecessor still writes to the container's
// storage, or if the container would be a second server there. The warnings name other writers.
func (rs *Runs) Admit(
	ctx context.Context, s *container.Spec, terms volume.MountRequirements,
) (warnings []string, err error) {
	r := rs.newRun(*s, terms, 0, time.Now())
	r.judged = make(chan struct{})
	defer func() { rs.recordVerdict(r, err) }()

	// Of two that start at once, the second sees the first.
	rs.mu.Lock()
	others := slices.Collect(maps.Values(rs.byContainer))
	rs.byContainer[s.ID] = r
	rs.mu.Unlock()

	others = slices.DeleteFunc(others, func(other *run) bool { return other.spec.ID == s.ID || len(writable(&other.spec)) == 0 })
	if len(others) == 0 || len(writable(s)) == 0 {
		return nil, nil
	}
	slices.SortFunc(others, func(a, b *run) int { return strings.Compare(a.spec.Name, b.spec.Name) }) // so that the reason stays

	others, err = rs.awaitVerdicts(ctx, r, others)
	if err != nil {
		return nil, err
	}
	return rs.checkWriters(ctx, r, others)
}

func (rs *Runs) recordVerdict(r *run, refusal error) {
	defer close(r.judged)
	if refusal != nil {
		rs.dismiss(r.spec.ID)
		return
	}

	admitted := *r
	admitted.judged = nil
	admitted.since = time.Now()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.byContainer[r.spec.ID] = &admitted
}

// awaitVerdicts waits for the earlier starts on r's storage to be judged, and returns the runs that remain there. Containers that are
// refused, and ask again and again, thus never turn another away.
func (rs *Runs) awaitVerdicts(ctx context.Context, r *run, earlier []*run) (admitted []*run, err error) {
	for _, other := range earlier {
		if !slices.ContainsFunc(other.mounts(), r.overlaps) {
			continue
		}
		if other.judged != nil {
			select {
			case <-other.judged:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			other = rs.running()[other.spec.ID]
		}
		// If the container is being judged again, it has asked after r, and waits for r's verdict.
		if other != nil && other.judged == nil {
			admitted = append(admitted, other)
		}
	}
	return admitted, nil
}

func (r *run) overlaps(other writers.Mount) bool {
	return slices.ContainsFunc(r.mounts(), func(own writers.Mount) bool { return own.Place.Overlaps(other.Place) })
}

func (rs *Runs) checkWriters(ctx context.Context, r *run, others []*run) (warnings []string, err error) {
	var holders []*writers.Container
	for _, other := range others {
		if err := r.checkPredecessor(other); err != nil {
			return nil, err
		}
		holders = append(holders, rs.describeHolder(other))
	}

	newcomer := rs.describeNewcomer(ctx, r)
	for _, holder := range holders {
		if r.terms.UnlessDatabase && writers.Replica(holder.Spec) == writers.Replica(&r.spec) {
			if err := writers.CheckOverlap(newcomer, holder); err != nil {
				return nil, err
			}
		}
	}
	return writers.Decide(newcomer, holders)
}

// Started records the process of a container that was admitted.
func (rs *Runs) Started(s *container.Spec, pid int) {
	r := rs.newRun(*s, volume.MountRequirements{}, pid, time.Now())
	r.mounts() // while its storage is known to answer, so that no other container's start has to wait for it

	rs.mu.Lock()
	defer rs.mu.Unlock()
	if admitted := rs.byContainer[s.ID]; admitted != nil {
		r.terms = admitted.terms
		rs.byContainer[s.ID] = r
	}
	delete(rs.waiting, s.ID)
}

// running returns the runs by container.
func (rs *Runs) running() map[string]*run {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return maps.Clone(rs.byContainer)
}

func (rs *Runs) dismiss(container string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.byContainer, container)
}

// required returns the identity that a container's run asks of a volume, or "".
func (rs *Runs) required(container, name string) string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.byContainer[container]; r != nil {
		return r.terms.Identities[name]
	}
	return ""
}

// checkPredecessor returns an error if r takes over storage from another container, which has to end first.
func (r *run) checkPredecessor(other *run) error {
	for _, theirs := range other.mounts() {
		if !r.overlaps(theirs) {
			continue
		}
		w := volume.Writer{ID: other.spec.ID, Name: other.spec.Name, Labels: other.spec.Config.Labels, Source: theirs.Source}
		if why := r.yields(&other.spec, w); why != "" {
			return &volume.BusyError{Kind: volume.Predecessor, Writer: w, Why: why}
		}
	}
	return nil
}

// yields says why a writer is a predecessor of r, or returns "" if it is none.
func (r *run) yields(other *container.Spec, w volume.Writer) string {
	switch replica := writers.Replica(&r.spec); {
	case r.terms.Leaving != nil && r.terms.Leaving(w):
		return "has to stop first"
	case replica != "" && replica == writers.Replica(other) && !r.terms.Overlaps:
		return "is the same replica"
	case replaces(&r.spec, other):
		return "docker compose has started it for the same service: stop it with docker compose down, or with minictl rm -f " + other.Name
	case replaces(other, &r.spec):
		return "is a replica of the same service: first run minictl service rm " + other.Config.Labels[object.LabelServiceName]
	}
	return ""
}

// replaces reports whether a replica takes the place of the container that docker compose ran for the same service.
func replaces(replica, composed *container.Spec) bool {
	a, b := replica.Config, composed.Config
	isComposeService := b.Labels[api.LabelComposeHash] != "" && b.Labels[api.LabelComposeOneOff] != "True"
	if !isComposeService || writers.Replica(replica) == "" || writers.Replica(composed) != "" {
		return false
	}

	stack := cmp.Or(a.Labels[api.LabelStack], a.Labels[api.LabelComposeProject])
	service := strings.TrimPrefix(a.Labels[object.LabelServiceName], stack+"_")
	sameService := slices.Contains([]string{service, a.Labels[api.LabelComposeService]}, b.Labels[api.LabelComposeService])
	sameProject := stack == b.Labels[api.LabelComposeProject]
	return sameService && sameProject
}

// writable returns the mounts through which a container writes data.
func writable(s *container.Spec) []container.Mount {
	return slices.DeleteFunc(slices.Clone(s.Mounts), func(m container.Mount) bool {
		return m.ReadOnly || m.Type == mount.TypeBind && container.Plumbing(m.Source)
	})
}

func (s *Storage) place(m container.Mount) volume.Place {
	if m.Type == mount.TypeBind {
		return volume.PlaceOf(s.guard, m.Source)
	}
	if e := s.table.find(m.Name); e != nil {
		return s.local.Place(s.guard, e.record(), m.Subpath)
	}
	return nil
}
