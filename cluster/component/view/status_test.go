package view

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLateLeaderIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for silence, want := range map[time.Duration]bool{2 * time.Second: false, 4 * time.Second: true} {
			if got := (Status{Since: time.Now().Add(-silence)}).HasLostLeader(); got != want {
				t.Errorf("after a silence of %v: lost is %v", silence, got)
			}
		}
	})
}
