package store_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

func TestPrefixesNeedNothingInCommon(t *testing.T) {
	t.Parallel()

	s, both := memstore.New(), store.Prefixes{"task/", "route/"}
	changes, err := both.Watch(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	if first := <-changes; len(first) > 0 {
		t.Errorf("an empty store has %v", first)
	}

	want := []string{"task/1", "route/1"}
	for _, key := range []string{"other/1", want[0], "other/2", want[1]} {
		if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key}}}); err != nil {
			t.Fatal(err)
		}
	}

	var got []store.Event
	for len(got) < len(want) {
		got = append(got, <-changes...)
	}
	if got[0].Pair.Key != want[0] || got[1].Pair.Key != want[1] {
		t.Errorf("watched %v", got)
	}
	if pairs, _, err := both.Range(t.Context(), s, false); err != nil || len(pairs) != len(want) {
		t.Errorf("read %v, %v", pairs, err)
	}
}

func TestBusyConsumerGetsAllThatHasHappenedInOneBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memstore.New()
		changes, err := store.Prefixes{"task/", "route/"}.Watch(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}

		write := func(key string) {
			if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte("1")}}}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		write("task/early")
		if present := <-changes; len(present) > 0 {
			t.Errorf("the present state has the later %v", present)
		}

		synctest.Wait()
		want := []string{"task/early"}
		for _, key := range []string{"task/1", "route/1", "task/2", "task/1"} {
			write(key)
			write("other/" + key)
			want = append(want, key)
		}

		var got []string
		for _, event := range <-changes {
			got = append(got, event.Pair.Key)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
