//go:build linux

package logs

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFollowerSurvivesTruncation(t *testing.T) {
	dir := t.TempDir()
	w, err := NewWriter(dir, Limits{MaxSize: 1000}, nil) // it would rotate if it counted what was cut off
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()

	// Each is written to the emptied file while the follower waits: less than before, more, and as much.
	long := strings.Repeat("x", 600)
	rounds := []string{"first " + long + "\n", "short\n", "a\n" + long + "\n", "b\n" + long + "\n"}
	want := slices.Collect(strings.Lines(strings.Join(rounds, "")))

	done, at := make(chan struct{}), time.Unix(1e9, 0)
	idle := func() {
		if len(rounds) == 0 {
			close(done)
			return
		}
		if err := os.Truncate(Path(dir), 0); err != nil {
			t.Fatal(err)
		}
		at = at.Add(time.Second)
		w.Write(Stdout, []byte(rounds[0]), at)
		rounds = rounds[1:]
	}

	before, _ := os.Stat(Path(dir))
	var got []string
	for e, err := range Read(t.Context(), dir, Options{Tail: -1, Follow: true, Done: done, Idle: idle}) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, string(e.Line))
	}

	if !slices.Equal(got, want) {
		t.Errorf("read %.8q, want %.8q", got, want)
	}
	if after, _ := os.Stat(Path(dir)); !os.SameFile(before, after) {
		t.Error("the log was rotated below its limit")
	}
}
