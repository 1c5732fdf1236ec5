package cluster

import (
	"sync"
	"testing"

	"github.com/minictl/minictl/cluster/records"
)

// TestOneBringsAMemberUpToDate: however often a member was late, one goroutine calls it, and once more for all that came
// meanwhile. Other members do not wait for that.
func TestOneBringsAMemberUpToDate(t *testing.T) {
	e := newEvents(nil)
	var wg sync.WaitGroup
	began, answer := make(chan NodeID, 20), make(chan struct{})
	bring := func(id NodeID) {
		e.bring(&wg, id, func(<-chan struct{}) {
			began <- id
			<-answer
		})
	}
	for range 10 {
		bring("slow")
	}

	<-began
	bring("other")
	if id := <-began; id != "other" {
		t.Errorf("began with %s a second time while the first went on", id)
	}

	close(answer)
	wg.Wait()
	if n := len(began); n != 1 {
		t.Errorf("brought up to date %d times more, want once", n)
	}

	bring("slow")
	wg.Wait()
	if n := len(began); n != 2 {
		t.Error("not brought up to date when it was late again")
	}
}

// TestOwnerIsAsked: a member tells of newer records of another that is up, and that one is believed, not the teller.
func TestOwnerIsAsked(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	c := newHost(t, "c")
	c.join(t, a)
	eventually(t, "all are up", func() bool { return len(a.live())+len(c.live()) == 4 })
	if _, err := a.Publish(t.Context(), []Record{record("web", "n", 3)}, nil); err != nil {
		t.Fatal(err)
	}

	b.pub.mu.Lock()
	_, err := b.pub.table.Merge(records.Update{
		Owner: string(a.Self().ID), Version: records.Version{Incarnation: 1 << 60, Counter: 1}, Full: true, Put: []Record{record("web", "n", 66)},
	})
	b.pub.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}

	c.compare(t.Context(), versions{From: b.Self().ID, Versions: b.pub.digest()})
	if got := c.Records("n"); len(got) != 1 || got[0].Address.String() != "10.0.0.3" {
		t.Errorf("after the word of another: %+v", got)
	}
}
