package snapshot

import (
	"fmt"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestSchedulesOfManyVolumesHold(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const volumes, intervals = 3 * maxPerSource, 2
		w.withoutLeader(func() {
			for i := range volumes {
				w.bind(fmt.Sprint("app", i), "a", w.create("a", fmt.Sprint("vol", i)))
			}
			w.pass(time.Second)
			for i := range volumes {
				must(t, w.VolumeSchedule(t.Context(), api.CopySchedule{Volume: fmt.Sprint("vol", i), Every: api.MinCopyInterval}))
			}
		})

		w.pass(intervals * api.MinCopyInterval)
		for i := range volumes {
			name := fmt.Sprint("vol", i)
			if inst, err := w.volumes("a").Inventory.Instance(name); err != nil || inst.Serial != intervals {
				t.Errorf("%s was copied %d times in %d intervals: %v", name, inst.Serial, intervals, err)
			}
		}
	})
}

func TestQueueBoundsTheWorkOfEachSource(t *testing.T) {
	var q snapshotQueue
	q.beginRound()
	add := func(source string, isDefault bool, names ...string) {
		due := &dueSnapshot{sched: &object.Schedule{CopySchedule: api.CopySchedule{Default: isDefault}}, names: names}
		due.inst.node.ID = source
		q.waiting = append(q.waiting, due)
	}
	startAll := func() (started []string) {
		for due := q.next(); due != nil; due = q.next() {
			started = append(started, due.names[0])
		}
		return started
	}
	wantStarted := func(want string) {
		t.Helper()
		if got := fmt.Sprint(startAll()); got != want {
			t.Errorf("started %s, want %s", got, want)
		}
	}

	add("a", true, "default1")
	add("a", true, "default2")
	add("a", false, "data", "wal")
	add("a", false, "wal", "data")
	for i := range 4 {
		add("a", false, fmt.Sprint("vol", i))
	}
	add("b", false, "data")
	wantStarted("[default1 data vol0 vol1 data]")

	q.finish(q.running[1], []string{"data", "wal", "vol2"})
	wantStarted("[vol3]")
	q.finish(q.running[0], nil)
	wantStarted("[default2]")

	q.finish(q.running[0], nil)
	q.beginRound()
	add("a", false, "vol1") // still runs
	add("a", false, "wal")
	wantStarted("[wal]")
}
