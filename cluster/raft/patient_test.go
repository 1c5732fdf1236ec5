package raft

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestReturnedFollowerCatchesUpAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newCluster(t, 3, 3)
		leader := f.leader()
		away := f.ids()[0]
		if away == leader.node {
			away = f.ids()[1]
		}

		for _, absence := range []time.Duration{20 * time.Second, 24 * time.Second, time.Minute} {
			f.stop(away)
			rev := mustPut(t, leader, "a", absence.String())
			time.Sleep(absence) //nolint:forbidigo // of the bubble

			began := time.Now()
			if err := f.start(away, false).WaitApplied(t.Context(), uint64(rev)); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("after %v away, it took %v to catch up", absence, took)
			}
		}
	})
}
