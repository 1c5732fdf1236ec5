package kinds

import (
	"reflect"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

func TestNoFieldCanBeForgotten(t *testing.T) {
	t.Parallel()

	whole := Kind{
		Key: "route/", Noun: "route", Access: authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup: Saved, Takeover: Merged, Leave: Kept, Events: Published,
	}
	if err := append(Base(), whole).Check(); err != nil {
		t.Fatal(err)
	}

	for _, part := range []func(*Kind) reflect.Value{
		func(k *Kind) reflect.Value { return reflect.ValueOf(k).Elem() },
		func(k *Kind) reflect.Value { return reflect.ValueOf(&k.Access).Elem() },
	} {
		for _, f := range reflect.VisibleFields(part(&whole).Type()) {
			k := whole
			part(&k).FieldByIndex(f.Index).SetZero()
			if optional := slices.Contains([]string{"Removal", "Merge", "Changes", "Filter", "Reads"}, f.Name); (Table{k}.Check() == nil) != optional {
				t.Errorf("without %s: %v", f.Name, Table{k}.Check())
			}
		}
	}

	if (Table{whole, whole}).Check() == nil {
		t.Error("a kind is declared twice")
	}

}

func TestPerHostNetworkIsMergedUnlessItsNameIsTaken(t *testing.T) {
	s, table := memstore.New(), Base()
	if err := store.PutJSON(t.Context(), s, nil, map[string]any{"network/1": Object{Name: "front"}}); err != nil {
		t.Fatal(err)
	}

	left := map[string][]byte{"per-host-network/2": []byte(`{"name":"lan"}`), "per-host-network/3": []byte(`{"name":"front"}`)}
	for key, kept := range map[string]bool{"per-host-network/2": true, "per-host-network/3": false} {
		_, err := table.Merge(t.Context(), s, key, left)
		if _, there, _ := store.Get(t.Context(), s, key, true); there != kept || (err == nil) != kept || table.Of(key).Takeover != Merged {
			t.Errorf("%s: stored %v, %v", key, there, err)
		}
	}
}
