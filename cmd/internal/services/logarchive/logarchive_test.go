package logarchive

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/runtime/logs"
)

// addRun archives a container that has printed its number at that second. Only run 0 was long.
func addRun(t *testing.T, a *Archive, origin Origin, number int) {
	t.Helper()
	dir := t.TempDir()
	writer, err := logs.NewWriter(dir, logs.Limits{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	writer.Write(logs.Stderr, fmt.Appendln(nil, number), time.Unix(int64(number), 0))
	if err := writer.Close(); err != nil {
		t.Fatal(err)
	}

	run := Run{Container: fmt.Sprint(number)}
	if number == 0 {
		run.Duration = time.Hour
	}
	<-time.After(time.Second)
	if err := a.Add(t.Context(), origin, run, dir); err != nil {
		t.Fatal(err)
	}
}

func wantAfterPrune(t *testing.T, a *Archive, removedStacks []string, want ...string) {
	t.Helper()
	if err := a.Prune(removedStacks); err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, segment := range a.Segments() {
		dir, _ := a.Dir(segment.ID)
		text := ""
		for entry := range logs.Read(t.Context(), dir, logs.Options{Tail: -1}) {
			text += strings.TrimSpace(string(entry.Line))
		}
		got = append(got, text)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the segments hold %q, want %q", got, want)
	}
}

func TestArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(t.TempDir())
		for _, number := range []int{1, 2, 4, 4, 3} {
			addRun(t, a, Origin{Stack: "shop"}, number)
		}
		addRun(t, a, Origin{Stack: "shop", Release: "next"}, 5)
		addRun(t, a, Origin{Stack: "blog"}, 6)
		wantAfterPrune(t, a, nil, "6", "5", "3", "124")
		wantAfterPrune(t, a, []string{"blog"}, "5", "3", "124")

		dir, _ := a.Dir(a.Segments()[2].ID)
		if err := os.Truncate(logs.Path(dir), maxBytes); err != nil {
			t.Fatal(err)
		}
		wantAfterPrune(t, a, nil, "5", "3")

		<-time.After(maxAge)
		wantAfterPrune(t, a, nil)

		if _, ok := a.Dir(idPrefix + "/../../containers"); ok {
			t.Error("an ID leads out of the archive")
		}
	})
}

func TestCrashLoopSparesItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(t.TempDir())
		addRun(t, a, Origin{}, 0)
		loop := ""
		for number := 1; number <= 100; number++ {
			addRun(t, a, Origin{}, number)
			loop += fmt.Sprint(number)
		}
		wantAfterPrune(t, a, nil, loop, "0")
	})
}
