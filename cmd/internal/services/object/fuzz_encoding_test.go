package object

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"
)

// The checks of a worker's writes read them with encoding/json. They must see what the leader then sees.
func FuzzUnmarshal(f *testing.F) {
	f.Add([]byte(`{"ID":"a","Spec":{"ContainerSpec":{"Env":["A=b"],"StopGracePeriod":1000}},"Node":"n"}`))
	f.Add([]byte(`{"id":"a","ID":"b","spec":{"containerspec":{"Env":["a"]}},"Spec":{"ContainerSpec":{"Env":null,"Image":"\ud800"}}}`))
	f.Add([]byte("{\"state\":\"running\",\"STATE\":\"\xff\",\"i_d\":\"c\"}"))
	f.Add([]byte(`{"ID":1} {}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		wantSameDecoding[plainTask](t, text)
		wantSameDecoding[plainService](t, text)
		wantSameDecoding[Status](t, text)
	})
}

func wantSameDecoding[T any](t *testing.T, text []byte) {
	t.Helper()
	var got, want T
	gotErr, wantErr := Unmarshal(text, &got), json.Unmarshal(text, &want)
	if (gotErr == nil) != (wantErr == nil) || gotErr == nil && !reflect.DeepEqual(got, want) {
		t.Errorf("%q is %+v, %v; want %+v, %v", text, got, gotErr, want, wantErr)
	}
}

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
