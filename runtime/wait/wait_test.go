package wait

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		if !Sleep(ctx, time.Second) || Sleep(ctx, time.Hour) || Sleep(ctx, 0) {
			t.Error("only the first sleep ends before its context")
		}
	})
}

func TestBackoff(t *testing.T) {
	b := Backoff{Min: 2, Max: 9}
	got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()

	if got = append(got, b.Next()); !slices.Equal(got, []time.Duration{2, 4, 8, 9, 9, 2}) {
		t.Error(got)
	}
}

func TestWakeupsCountAsOne(t *testing.T) {
	w := NewWakeup()
	w.Send()
	w.Send()

	if len(w) != 1 {
		t.Errorf("%d are pending", len(w))
	}
}
