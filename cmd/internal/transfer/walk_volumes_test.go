package transfer_test

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
)

// This file has the walk's steps that act on the volume and its copies.

// lastBeforeLoss is a reason for a copy to stay, which ends when its rows are restored.
const lastBeforeLoss = "the last before a loss"

// awaitSchedule lets a frequent schedule take a copy.
func (w *walk) awaitSchedule() {
	if sched := w.status().Schedule; sched != nil && sched.Every < time.Minute {
		w.pass(sched.Every + 3*time.Second)
	}
}

func (w *walk) takeCopy(o api.CopyOptions) {
	w.succeed(w.withCrash(func(d *daemon) error {
		return d.copies.VolumeCopy(d.ctx, api.VolumeCopyRequest{Volume: "data", From: w.home.name, CopyOptions: o}, d)
	}))
}

// takeRoutineCopy is as if the next copy of a schedule with keep 2 were due.
func (w *walk) takeRoutineCopy() {
	if len(w.otherManagers()) > 0 {
		w.takeCopy(api.CopyOptions{Keep: 2})
	}
}

func (w *walk) work() {
	w.logf("write and copy three times")
	for range 3 {
		w.insert()
		w.takeRoutineCopy()
	}
}

// wantNoEviction checks that all rows which had a copy before an action have one afterwards.
func (w *walk) wantNoEviction(action func()) {
	before, scheduled := w.copiedRows(), w.status().Schedule
	began := time.Now()
	action()
	if mayHaveBeenDue := scheduled != nil && time.Since(began) > time.Second; mayHaveBeenDue {
		return
	}

	after := w.copiedRows()
	for _, kept := range before {
		if !slices.Contains(after, kept) {
			w.t.Fatalf("a copy was evicted: %v", kept)
		}
	}
}

func (w *walk) idle() {
	w.logf("copy unchanged data")
	w.awaitSchedule()
	w.takeRoutineCopy()
	w.wantNoEviction(w.takeRoutineCopy)
}

func (w *walk) copyByHand() {
	to := oneOf(w, w.hostsWhere((*host).isUp)...)
	w.logf("copy to %s", to.name)
	w.wantNoEviction(func() { w.takeCopy(api.CopyOptions{To: to.name}) })
	w.needed[keptRows{host: to.name, rows: w.rows}] = "taken by hand"
}

func (w *walk) scheduleByHand() {
	sched := api.CopySchedule{Volume: "data"}
	w.askedBy = ""
	if oneOf(w, true, true, false) {
		sched.Every = oneOf(w, intervals...)
		sched.Keep = oneOf(w, 0, 1, 96)
		w.askedBy = "a command"
	}
	w.logf("copy every %s, keep %d", sched.Every, sched.Keep)
	w.succeed(w.manager().copies.VolumeSchedule(w.t.Context(), sched))
}

func (w *walk) removeCopies() {
	copies := w.listCopies()
	if len(copies) == 0 {
		return
	}
	from := oneOf(w, copies...).Host
	w.logf("remove the copies on %s", from)
	_, err := w.manager().copies.VolumeCopyRemove(w.t.Context(), api.CopyRef{Volume: "data", From: from})
	w.succeed(err)
	w.forgetCopiesOn(from)
}

func (w *walk) forgetCopiesOn(host string) {
	maps.DeleteFunc(w.needed, func(needed keptRows, _ string) bool { return needed.host == host })
}

func (w *walk) restore(c api.VolumeCopy) {
	rows := w.rowsIn(c).rows
	w.logf("restore %q from %s", rows, c.Host)
	w.succeed(w.withCrash(func(d *daemon) error {
		return d.copies.VolumeRestore(d.ctx, api.VolumeRestoreRequest{CopyRef: refOf(c)}, d)
	}))

	maps.DeleteFunc(w.needed, func(needed keptRows, reason string) bool {
		return reason == lastBeforeLoss && strings.HasPrefix(rows, needed.rows)
	})
	w.replaceRows(rows)
}

func (w *walk) restoreSome() {
	copies := w.listCopies()
	if len(copies) == 0 {
		return
	}
	replaced := w.rows
	w.restore(oneOf(w, copies...))

	for _, c := range w.listCopies() {
		if c.Replaced && c.Reason != api.CopyLeftover && w.rowsIn(c).rows == replaced {
			w.needed[w.rowsIn(c)] = "of the data that a restore has replaced"
			return
		}
	}
	w.t.Fatal("the data that the restore has replaced is not saved")
}

// removeLeftover removes the volume that a move, a restore or a binding has left on a host.
func (w *walk) removeLeftover(h *host) {
	w.eventually(time.Minute, func() error {
		for _, c := range h.daemon.allContainers() {
			if c.State != container.StateExited {
				continue
			}
			// The host's agent removes exited containers too.
			if err := h.daemon.ContainerRemove(w.t.Context(), c.spec.ID, false, false); !errdefs.IsNotFound(err) {
				w.succeed(err)
			}
		}
		return h.daemon.volumes.Commands.VolumeRemove(w.t.Context(), "data", true)
	})
	w.pass(time.Second)
}

func (w *walk) move() {
	if len(w.freeHosts()) == 0 {
		return
	}
	to := oneOf(w, w.freeHosts()...)
	w.logf("move to %s", to.name)
	move := func(d *daemon) error {
		return d.mover.VolumeMove(d.ctx, api.VolumeMoveRequest{Volumes: []string{"data"}, To: to.name}, d)
	}

	err := w.withCrash(move)
	if err != nil && strings.Contains(err.Error(), "it has another volume named") {
		w.removeLeftover(to)
		err = move(w.manager())
	}
	w.succeed(err)
}

// bindEmpty gives up the data, and starts afresh on another host.
func (w *walk) bindEmpty() {
	if len(w.freeHosts()) == 0 {
		return
	}
	from, to := w.home, oneOf(w, w.freeHosts()...)
	w.logf("bind --empty to %s", to.name)
	w.removeLeftover(to)
	for _, s := range w.servicesOf(w.file.project) {
		if len(s.Spec.TaskTemplate.ContainerSpec.Mounts) > 0 {
			_, err := w.manager().control.ServiceBind(w.t.Context(), s.ID, api.BindRequest{Node: to.name, Empty: true})
			w.succeed(err)
		}
	}
	w.removeLeftover(from)
	w.hasLeftover = w.hasLeftover || len(w.hostsWhere((*host).isUp)) < len(w.hosts)
	w.keepLastCopy(lastBeforeLoss)
	w.replaceRows("")
}

// pruneVolumes is volume prune -a on all hosts.
func (w *walk) pruneVolumes() {
	w.logf("prune")
	w.pass(2 * time.Second)
	for _, h := range w.hostsWhere((*host).isUp) {
		_, err := h.daemon.volumes.Commands.VolumePrune(w.t.Context(), api.Filters{"all": {"true": true}})
		w.succeed(err)
	}
}
