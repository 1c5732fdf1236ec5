package journal

import (
	"strconv"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
)

func TestJournalKeepsTheLatestChanges(t *testing.T) {
	s := memstore.New()
	for i := range api.ChangesKept + 3 {
		j, _ := Load(t.Context(), s, "shop")
		ops, err := j.Add(api.StackChange{Time: time.Unix(int64(1e9+i), 0), Summary: strconv.Itoa(i)})
		if err == nil {
			_, err = s.Txn(t.Context(), store.Txn{Then: ops})
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	j, _ := Load(t.Context(), s, "shop")
	other, _ := Load(t.Context(), s, "sho")
	if got := j.Changes(); len(got) != api.ChangesKept || got[0].Summary != "3" || len(other.Changes()) > 0 {
		t.Errorf("%d changes are kept, from %+v on, and %d of another stack", len(got), got[0], len(other.Changes()))
	}
}
