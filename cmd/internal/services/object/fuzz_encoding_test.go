package object

import (
	"encoding/json"
	"slices"
	"testing"
)

func FuzzDecompress(f *testing.F) {
	f.Add([]byte(`{"Stack":"shop"}`))
	f.Add(Compress([]byte(`{"Stack":"shop"}`)))
	f.Fuzz(func(t *testing.T, data []byte) {
		if plain, _ := Decompress(data); len(plain) > maxUnpacked {
			t.Errorf("%d bytes unpack to %d", len(data), len(plain))
		}
		if again, err := Decompress(Compress(data)); err != nil || !slices.Equal(again, data) {
			t.Errorf("%q comes back as %q, %v", data, again, err)
		}
	})
}

// A report that was read keeps its snapshots' groups when it is written and read again.
func FuzzStorageReport(f *testing.F) {
	group := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j"}
	var report Storage
	for _, name := range group {
		var snap Snapshot
		snap.ID, snap.Volume, snap.With = "copy", name, othersIn(group, name)
		report.Snapshots = append(report.Snapshots, snap)
	}
	seed, err := json.Marshal(report)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)

	f.Fuzz(func(t *testing.T, text []byte) {
		var first, second Storage
		if json.Unmarshal(text, &first) != nil {
			return
		}
		written, err := json.Marshal(first)
		if err != nil {
			return // a time that JSON cannot write, or too many names
		}
		if err := json.Unmarshal(written, &second); err != nil {
			t.Fatalf("%s: %v", written, err)
		}
		for i, snap := range first.Snapshots {
			if len(snap.With) > 0 && !slices.Equal(snap.With, second.Snapshots[i].With) {
				t.Errorf("%s was copied with %v, and now with %v", snap.Volume, snap.With, second.Snapshots[i].With)
			}
		}
	})
}
