package records

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/containerd/errdefs"
	"pgregory.net/rapid"
)

func rec(id, network string, host byte) Record {
	return Record{ID: id, Network: network, Container: "c" + id, Name: "n" + id, Address: netip.AddrFrom4([4]byte{10, 0, 0, host}), PrefixLen: 24, MAC: "02:42:0a:00:00:02"}
}

func TestDeltaThenFull(t *testing.T) {
	a, b := New("a", 7, nil), New("b", 1, nil)
	u1, _ := a.Change([]Record{rec("1", "net1", 2)}, nil)
	u2, _ := a.Change([]Record{rec("2", "net2", 3)}, nil)

	out, err := b.Merge(u2) // arrives first: its base is unknown
	if err != nil || !out.NeedFull || len(b.Network("net2")) != 0 {
		t.Fatalf("difference without base: %+v, %v", out, err)
	}

	full, _ := a.Full("a")
	out, err = b.Merge(full)
	if err != nil || !slices.Equal(out.Networks, []string{"net1", "net2"}) || out.Have != u2.Version {
		t.Fatalf("whole: %+v, %v", out, err)
	}

	if out, err = b.Merge(u1); err != nil || len(out.Networks) > 0 || out.NeedFull {
		t.Fatalf("late difference: %+v, %v", out, err)
	}

	u3, _ := a.Change([]Record{rec("1", "net1", 9)}, []string{"2", "unknown"})
	out, err = b.Merge(u3)
	if err != nil || !slices.Equal(out.Networks, []string{"net1", "net2"}) {
		t.Fatalf("change and deletion: %+v, %v", out, err)
	}

	want := []Owned{{Record: rec("1", "net1", 9), Owner: "a"}}
	if got := b.Network("net1"); !reflect.DeepEqual(got, want) {
		t.Errorf("net1 on b: %+v", got)
	}

	if _, changed := a.Change([]Record{rec("1", "net1", 9)}, []string{"2"}); changed {
		t.Error("nothing changed, yet a version was made")
	}
}

func TestDrop(t *testing.T) {
	a, b := New("a", 1, nil), New("b", 1, nil)
	a.Change([]Record{rec("1", "net1", 2)}, nil)
	if _, err := b.Merge(mustFull(t, a)); err != nil {
		t.Fatal(err)
	}

	if got := b.Drop("a"); !slices.Equal(got, []string{"net1"}) || len(b.Network("net1")) != 0 {
		t.Fatalf("dropped: %v", got)
	}
}

func TestRestartKeepsRecordsAndOutdoesItself(t *testing.T) {
	a, b := New("a", 5, nil), New("b", 1, nil)
	a.Change([]Record{rec("1", "net1", 2)}, nil)
	if _, err := b.Merge(mustFull(t, a)); err != nil {
		t.Fatal(err)
	}

	lost := New("a", 1, nil) // a's files are gone and its clock was set back
	if _, err := b.Merge(mustFull(t, lost)); err != nil || len(b.Network("net1")) != 1 {
		t.Fatalf("an old incarnation won: err %v", err)
	}
	if !lost.Supersede(b.Digest()["a"]) || lost.Supersede(b.Digest()["a"]) {
		t.Fatal("Supersede must say true once")
	}
	if lost.Supersede(Version{Incarnation: 1<<64 - 1}) {
		t.Error("a claim that cannot be outdone was believed")
	}

	if out, err := b.Merge(mustFull(t, lost)); err != nil || !slices.Equal(out.Networks, []string{"net1"}) || len(b.Network("net1")) != 0 {
		t.Fatalf("after Supersede: %+v, %v", out, err)
	}

	again := New("a", 8, []Record{rec("9", "net9", 9)})
	if u, ok := again.Full("a"); !ok || len(u.Put) != 1 {
		t.Fatalf("restored records: %+v", u)
	}
}

func TestForgedUpdates(t *testing.T) {
	ok := Version{Incarnation: 1, Counter: 2}
	for name, u := range map[string]Update{
		"own name":          {Owner: "b", Version: ok, Full: true},
		"no owner":          {Version: ok, Full: true},
		"no version":        {Owner: "a", Full: true},
		"huge incarnation":  {Owner: "a", Version: Version{1<<62 + 1, 0}, Full: true},
		"base is not older": {Owner: "a", Version: ok, Base: Version{1, 2}},
		"other incarnation": {Owner: "a", Version: ok, Base: Version{2, 1}},
		"full with deletes": {Owner: "a", Version: ok, Full: true, Del: []string{"x"}},
		"no network":        {Owner: "a", Version: ok, Full: true, Put: []Record{rec("1", "", 2)}},
		"duplicate ID":      {Owner: "a", Version: ok, Full: true, Put: []Record{rec("1", "n", 2), rec("1", "n", 3)}},
		"no address":        {Owner: "a", Version: ok, Full: true, Put: []Record{{ID: "1", Network: "n"}}},
		"long prefix":       {Owner: "a", Version: ok, Full: true, Put: []Record{{ID: "1", Network: "n", Address: netip.MustParseAddr("10.0.0.1"), PrefixLen: 33}}},
	} {
		b := New("b", 1, nil)
		if _, err := b.Merge(u); !errdefs.IsInvalidArgument(err) {
			t.Errorf("%s: err = %v", name, err)
		}
		if len(b.Owners()) != 0 {
			t.Errorf("%s: left %v", name, b.Owners())
		}
	}
}

// TestAnyOrderAgrees walks 3 hosts through random changes, lost and reordered updates, restarts and failures, and asks
// after every step for the invariants, at the end for agreement.
func TestAnyOrderAgrees(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		names := []string{"a", "b", "c"}
		tables := map[string]*Table{}
		for _, n := range names {
			tables[n] = New(n, 1, nil)
		}

		var wire []Update
		pick := func(label string) string { return rapid.SampledFrom(names).Draw(rt, label) }
		rt.Repeat(map[string]func(*rapid.T){
			"change": func(rt *rapid.T) {
				n := pick("host")
				id := n + fmt.Sprint(rapid.IntRange(0, 4).Draw(rt, "id"))
				var u Update
				var changed bool
				if rapid.Bool().Draw(rt, "delete") {
					u, changed = tables[n].Change(nil, []string{id})
				} else {
					u, changed = tables[n].Change([]Record{rec(id, "net", byte(rapid.IntRange(2, 5).Draw(rt, "address")))}, nil)
				}
				if changed {
					wire = append(wire, u)
				}
			},
			"deliver": func(rt *rapid.T) { // any update ever sent, to anybody, again and again
				if len(wire) == 0 {
					rt.Skip("nothing sent")
				}

				u, to := wire[rapid.IntRange(0, len(wire)-1).Draw(rt, "update")], pick("to")
				if to == u.Owner {
					return
				}

				if out, err := tables[to].Merge(u); err != nil {
					rt.Fatalf("merge: %v", err)
				} else if out.NeedFull {
					full, _ := tables[u.Owner].Full(u.Owner)
					if _, err := tables[to].Merge(full); err != nil {
						rt.Fatalf("merge whole: %v", err)
					}
				}
			},
			"forget":  func(rt *rapid.T) { tables[pick("viewer")].Drop(pick("owner")) },
			"restart": func(rt *rapid.T) { n := pick("host"); tables[n] = restart(tables[n], n) },
			"": func(rt *rapid.T) {
				for n, tab := range tables {
					if err := tab.checkInvariants(); err != nil {
						rt.Fatalf("%s: %v", n, err)
					}
				}
			},
		})

		syncAll(rt, tables)
		want := tables["a"].Network("net")
		for _, n := range names {
			if got := tables[n].Network("net"); !reflect.DeepEqual(got, want) {
				rt.Fatalf("%s has %+v, a has %+v", n, got, want)
			}
		}
	})
}

func restart(old *Table, self string) *Table {
	own := old.owners[self]
	return New(self, own.version.Incarnation+1, slices.Collect(maps.Values(own.records)))
}

// syncAll is what push/pull does in the end: everybody alive, every digest compared.
func syncAll(t *rapid.T, tables map[string]*Table) {
	for range 2 {
		for to, tab := range tables {
			for from, other := range tables {
				for _, owner := range tab.Missing(other.Digest()) {
					u, _ := other.Full(owner)
					if _, err := tab.Merge(u); err != nil {
						t.Fatalf("%s from %s: %v", to, from, err)
					}
				}
			}
		}
	}
}

func mustFull(t *testing.T, tab *Table) Update {
	t.Helper()
	u, ok := tab.Full(tab.self)
	if !ok {
		t.Fatal("no snapshot")
	}
	return u
}

// FuzzMerge feeds Merge unchecked JSON, as the RPC handler does. The table holds a snapshot, so that deltas can apply.
func FuzzMerge(f *testing.F) {
	tab := New("a", 3, []Record{rec("0", "n", 9)})
	base, _ := tab.Full("a")
	u, _ := tab.Change([]Record{rec("1", "n", 2)}, nil)
	b, _ := json.Marshal(u)
	f.Add(b)
	full, _ := tab.Full("a")
	b, _ = json.Marshal(full)
	f.Add(b)
	f.Add([]byte(`{"owner":"a","version":{"i":1,"c":1},"del":["x"]}`))

	f.Fuzz(func(t *testing.T, b []byte) {
		var u Update
		if json.Unmarshal(b, &u) != nil {
			return
		}
		tab := New("self", 1, nil)
		if _, err := tab.Merge(base); err != nil {
			t.Fatal(err)
		}

		before := tab.Digest()
		_, err := tab.Merge(u)
		if valid := u.check() == nil && u.Owner != "self"; valid != (err == nil) {
			t.Fatalf("valid %v, merge: %v", valid, err)
		}
		if err != nil && !maps.Equal(before, tab.Digest()) {
			t.Fatalf("a rejected update changed the table: %v", err)
		}
		if err := tab.checkInvariants(); err != nil {
			t.Fatal(err)
		}
	})
}

// checkInvariants verifies what must hold after any sequence of updates.
func (t *Table) checkInvariants() error {
	own := t.owners[t.self]
	if own == nil {
		return fmt.Errorf("own snapshot missing")
	}

	for owner, s := range t.owners {
		if owner == "" {
			return fmt.Errorf("a snapshot without owner")
		}
		if len(s.records) > 0 && s.version.Compare(Version{}) <= 0 {
			return fmt.Errorf("snapshot of %s has %d records and no version", owner, len(s.records))
		}
		for id, r := range s.records {
			if id != r.ID || r.Network == "" {
				return fmt.Errorf("snapshot of %s: record %q is filed under %q, network %q", owner, r.ID, id, r.Network)
			}
		}
	}
	return nil
}
