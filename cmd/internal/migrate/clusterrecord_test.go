package migrate

import (
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

func TestNestClusterRecord(t *testing.T) {
	const identity = `{"cluster":"c","epoch":"1.a"}`
	const nested = `{"options":` + identity + `}`

	for stored, want := range map[string]string{"": "", identity: nested, `{"encrypted":` + identity + `}`: nested, nested: nested} {
		s := memstore.New()
		if stored != "" {
			if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "cluster", Value: []byte(stored)}}}); err != nil {
				t.Fatal(err)
			}
		}

		var runs [2]store.Pair
		for i := range runs {
			if err := nestClusterRecord(t.Context(), Cluster{Store: s}); err != nil {
				t.Fatal(err)
			}
			runs[i], _, _ = store.Get(t.Context(), s, "cluster", store.ReadLocal)
		}
		if string(runs[0].Value) != want || runs[1].Rev != runs[0].Rev {
			t.Errorf("%s becomes %s, at the revisions %d and %d", stored, runs[0].Value, runs[0].Rev, runs[1].Rev)
		}
	}
}
