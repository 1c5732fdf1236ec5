package journal_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/cluster/store/journal/journaltest"
)

// TestSetBackAndWrittenOn: a journal that has grown again is not followed, whether the fork lies in its log or its snapshot.
// After Replace, all hosts follow it.
func TestSetBackAndWrittenOn(t *testing.T) {
	for _, written := range []int{1, 3, 700} {
		t.Run(fmt.Sprint(written), func(t *testing.T) {
			r, restored := &journaltest.Remote{}, &journaltest.Remote{}
			a := open(t, r, "a")
			put(t, a, "k", "1")
			restored.Set(r.All())
			put(t, a, "k", "2")

			b := open(t, restored, "b")
			for range written {
				put(t, b, "k", "other")
			}
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}

			r.Set(restored.All())
			if err := a.Sync(t.Context()); !errors.As(err, new(journal.SetBackError)) {
				t.Fatalf("sync: %v", err)
			}
			want(t, a, false, "k", "2")

			if err := a.Replace(t.Context()); err != nil {
				t.Fatal(err)
			}
			want(t, open(t, r, "c"), true, "k", "2")
			put(t, a, "k", "3")
		})
	}
}
