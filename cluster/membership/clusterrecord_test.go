package membership

import "testing"

func FuzzDecodeClusterRecord(f *testing.F) {
	f.Add([]byte(`{"options":{"cluster":"c","epoch":"1.a"}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if x, err := decodeClusterRecord(b); err == nil && (x.Cluster == "" || x.Epoch == "") {
			t.Errorf("%+v was accepted", x)
		}
	})
}
