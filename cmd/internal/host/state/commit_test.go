package state

import (
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	bolt "go.etcd.io/bbolt"
)

func TestConcurrentWritesShareACommit(t *testing.T) {
	s, err := Open(filepath.Join(t.TempDir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	commits := func() (id int) {
		_ = s.View(func(tx *bolt.Tx) error { id = tx.ID(); return nil })
		return id
	}
	before := commits()

	const good = 20
	var writers sync.WaitGroup
	errs := make([]error, good+1)
	err = s.Write(Volumes, "first", func() any {
		for i := range good {
			writers.Go(func() { errs[i] = s.Add(Volumes, fmt.Sprint(i), i) })
		}
		writers.Go(func() { errs[good] = s.Put(Volumes, "no JSON", make(chan int)) })
		for s.changes.Waiting() < len(errs) {
			runtime.Gosched()
		}
		return 0
	})
	if writers.Wait(); err != nil {
		t.Fatal(err)
	}

	for i, err := range errs {
		if (err != nil) != (i == good) {
			t.Errorf("write %d: %v", i, err)
		}
	}
	stored := 0
	if err := Each(s, Volumes, func(int) { stored++ }); err != nil || stored != good+1 {
		t.Errorf("%d records, want %d: %v", stored, good+1, err)
	}
	if n := commits() - before; n != 2 {
		t.Errorf("%d commits, want 2", n)
	}
}
