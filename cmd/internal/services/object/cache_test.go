package object

import (
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

func TestServiceCache(t *testing.T) {
	t.Parallel()
	var cache ServiceCache
	write := func(s store.Store, id, name string) []*Service {
		t.Helper()
		v := &Service{}
		v.ID, v.Spec.Name = id, name
		op, err := Put(KeyService+id, v)
		if err == nil {
			_, err = s.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		if err != nil {
			t.Fatal(err)
		}

		all, err := cache.Services(t.Context(), s, false)
		if err != nil {
			t.Fatal(err)
		}
		return all
	}

	s := memstore.New()
	web := write(s, "a", "web")[0]
	if all := write(s, "b", "db"); len(all) != 2 || all[0] != web {
		t.Errorf("an unchanged service was decoded again: %v", all)
	}
	if got := write(memstore.New(), "a", "other"); len(got) != 1 || got[0].Spec.Name != "other" {
		t.Errorf("the same revision of another store is %v", got)
	}
}
