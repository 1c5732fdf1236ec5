package engine

import (
	"reflect"
	"testing"
)

func TestParsePS(t *testing.T) {
	out := "UID PID CMD\nroot 1 init\nroot 7 sleep 5 6\nroot - thread of 7\nroot 8 sh\n"
	got, err := parsePS([]byte(out), []int{7})
	want := [][]string{{"root", "7", "sleep 5 6"}, {"root", "-", "thread of 7"}}
	if err != nil || !reflect.DeepEqual(got.Processes, want) {
		t.Errorf("got %v, %v", got.Processes, err)
	}
	for _, bad := range []string{"", "UID CMD\n", "PID\nx\n"} {
		if _, err := parsePS([]byte(bad), nil); err == nil {
			t.Errorf("%q: no error", bad)
		}
	}
}

func FuzzParsePS(f *testing.F) {
	f.Add([]byte("UID PID CMD\nroot 1 a b\nroot -\n"))
	f.Fuzz(func(t *testing.T, out []byte) {
		top, err := parsePS(out, []int{1})
		for _, p := range top.Processes {
			if err == nil && len(p) > len(top.Titles) {
				t.Errorf("row %v under %v", p, top.Titles)
			}
		}
	})
}
