package backup

import "testing"

func TestEachReasonIsStatedOnce(t *testing.T) {
	got := joinByReason([]string{"volume a: host2: disk full", "image app:1: no host has it", "volume b: host2: disk full"})
	if want := "volume a, volume b: host2: disk full; image app:1: no host has it"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
