package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// writerPause is the interval at which a start looks whether a predecessor has ended.
const writerPause = 100 * time.Millisecond

// secondServerPause is longer, because that wait lasts until a user acts, and each look reads the open files of the other server.
const secondServerPause = time.Second

// addressPause is the interval at which a start asks again for an address that another host has yet to give up. addressTimeout is
// longer than the cluster needs to find that host dead.
const (
	addressPause   = 500 * time.Millisecond
	addressTimeout = time.Minute
)

// sightingsOfDatabase is how often a predecessor must seem to be a database. A request may lock a file too, but only for a moment.
const sightingsOfDatabase = 20

// storageTerms says beside which other writers a task may start.
func (r *runner) storageTerms(ctx context.Context, t *object.Task) volume.MountRequirements {
	overlaps := !t.SoleWriter
	if t.SharesStorage() {
		overlaps = r.reported.StopsFirst == ""
	}

	isLeaving := func(w volume.Writer) bool {
		if w.Labels[object.LabelService] == t.Service {
			return !overlaps && r.a.leaving(ctx, w)
		}
		return r.a.leaving(ctx, w) && !r.a.sharesStorage(ctx, t, w)
	}
	return volume.MountRequirements{Identities: t.Volumes, Overlaps: overlaps, UnlessDatabase: t.SharesStorage(), Leaving: isLeaving}
}

// startOnStorage starts the container as soon as the host's storage admits it and its addresses are free. Meanwhile it reports what
// it waits for.
func (r *runner) startOnStorage(ctx context.Context, t *object.Task, o observed) error {
	startOn := r.a.cfg.Containers.ContainerStartOn
	if o.state == container.StateRestarting {
		startOn = r.a.cfg.Crashes.ContainerRestartOn
	}

	databaseSightings := 0
	var addressDeadline time.Time
	defer func() {
		r.reported.SecondServer = false
		r.reported.AwaitsAddress = false
		r.reportWait("")
	}()
	for {
		if err := r.awaitMembership(ctx, t); err != nil {
			return err
		}
		err := startOn(ctx, r.container, r.storageTerms(ctx, t))
		pending, isPending := errors.AsType[object.AddressPendingError](err)
		r.reported.AwaitsAddress = isPending
		if isPending {
			addressDeadline = cmp.Or(addressDeadline, time.Now().Add(addressTimeout))
			r.reportWait("waiting for its address: " + pending.Error())
			if time.Now().Before(addressDeadline) && wait.Sleep(ctx, addressPause) {
				continue
			}
		}
		busy, waits := errors.AsType[*volume.BusyError](err)
		if !waits {
			return err
		}

		r.tendEarlierContainers(ctx, t) // the writer may be one of those, which nobody else stops

		if busy.Kind == volume.Database {
			databaseSightings++
		} else {
			r.reported.SecondServer = busy.Kind == volume.SecondServer
			r.reportWait(busy.Error())
		}
		if databaseSightings == sightingsOfDatabase && r.reported.StopsFirst == "" {
			r.reported.StopsFirst = busy.Why
			r.a.reporter.put(r.id, r.reported)
		}

		pause := writerPause
		if r.reported.SecondServer {
			pause = secondServerPause
		}
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// awaitDisks waits while the disk of one of t's volumes is not mounted or hangs. After a boot the leader may not know that yet, and a
// failure would count against the restart policy.
func (r *runner) awaitDisks(ctx context.Context, t *object.Task) error {
	defer r.reportWait("")
	names := slices.Sorted(maps.Keys(t.Volumes))
	for {
		why := r.a.absentDisk(names)
		if why == "" {
			return nil
		}

		r.reportWait(why)
		if !wait.Sleep(ctx, compareEvery) {
			return ctx.Err()
		}
	}
}

// absentDisk says what the first of some volumes waits for, or returns "" if all are there.
func (a *Agent) absentDisk(names []string) string {
	for _, name := range names {
		switch c, err := a.cfg.Volumes.Instance(name); {
		case fstimeout.Is(err):
			return fmt.Sprintf("%v, and the replica starts", err)
		case err == nil && c.Unmounted:
			return fmt.Sprintf("the disk of volume %s is not mounted on this host; mount it, and the replica starts", name)
		}
	}
	return ""
}

// leaving reports whether a writer has been told to stop, or is about to be.
func (a *Agent) leaving(ctx context.Context, w volume.Writer) bool {
	if stopped, _ := a.cfg.Containers.ContainerEnd(w.ID); stopped {
		return true
	}

	a.mu.Lock()
	t := a.view.DockerTask(w.Labels[object.LabelTaskID])
	a.mu.Unlock()

	switch {
	case !object.IsTaskContainer(w.Name, w.Labels) && (t == nil || t.Status.Container != w.ID): // a user may have renamed it
		return false
	case t == nil || !t.Wanted() || t.Ended() || t.Node != a.cfg.Node():
		return true
	}

	// An update may hand the storage from one service to another.
	s, err := a.service(ctx, t.Service)
	if err != nil || s == nil {
		return false
	}
	return writesTo(t, w.Source) && !writesTo(volumebinding.Example(s, t.Slot), w.Source)
}

func writesTo(t *object.Task, source string) bool {
	return slices.ContainsFunc(volumebinding.Writable(t), func(m mount.Mount) bool { return m.Source == source })
}

// sharesStorage reports whether another service's replica uses its storage together with t's service, rather than handing it over.
// A web server must not wait for the last job of a queue worker, only because both mount the uploads.
func (a *Agent) sharesStorage(ctx context.Context, t *object.Task, w volume.Writer) bool {
	a.mu.Lock()
	other := a.view.DockerTask(w.Labels[object.LabelTaskID])
	predecessor := a.view.Tasks[t.Replaces]
	a.mu.Unlock()
	if other == nil {
		return false
	}
	if predecessor != nil && writesTo(predecessor, w.Source) && hasRunBeside(predecessor, other) {
		return true
	}

	s, err := a.service(ctx, other.Service)
	isReplaced := err == nil && s != nil && !s.Stopped && other.Desired != swarm.TaskStateRemove
	return isReplaced && writesTo(volumebinding.Example(s, other.Slot), w.Source)
}

// hasRunBeside reports whether a task has served at the same time as one that still runs.
func hasRunBeside(t, running *object.Task) bool {
	haveServed := !t.Status.Started.IsZero() && !running.Status.Started.IsZero()
	return haveServed && t.Node == running.Node && (!t.Ended() || t.Status.Time.After(running.Status.Started))
}

// reportWait reports what keeps the container from starting, or with "" that nothing does. For one that serves, it reports
// what keeps requests from it.
func (r *runner) reportWait(why string, closed ...uint16) {
	if why != r.reported.Err || !slices.Equal(closed, r.reported.Closed) {
		r.reported.Err, r.reported.Closed = why, closed
		r.a.reporter.put(r.id, r.reported)
	}
}
