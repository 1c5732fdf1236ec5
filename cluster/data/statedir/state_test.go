package statedir

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestAddEpochs(t *testing.T) {
	t.Parallel()
	past := AddEpochs(nil, "1.a", "2.b", "1.a")
	if !slices.Equal(past, []string{"1.a", "2.b"}) {
		t.Errorf("%v", past)
	}
	for range 100 {
		past = AddEpochs(past, "9."+randomHex(4))
	}
	if len(past) != MaxPast || slices.Contains(past, "1.a") {
		t.Errorf("%d epochs: %v", len(past), past[:2])
	}
}

func FuzzDecodeState(f *testing.F) {
	b, _ := json.Marshal(freshState())
	f.Add(b)
	f.Add([]byte(`{"version":2}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if st, err := decodeState(b); err == nil && (st.Version < 1 || st.Version > Version) {
			t.Fatalf("%q: version %d", b, st.Version)
		}
	})
}
