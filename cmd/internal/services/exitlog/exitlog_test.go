package exitlog

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// printsTime is the output of a program that prints the time.
func printsTime(context.Context, string, time.Time, int) []string {
	return []string{time.Now().UTC().Format("15:04\n")}
}

func crash(t *testing.T, l *Log, service string) {
	t.Helper()
	exit := api.ReplicaExit{Stack: service + "-stack", Service: service, Slot: 1, Container: service, Code: 1, Time: time.Now()}
	if err := l.Add(t.Context(), exit); err != nil {
		t.Fatal(err)
	}
}

// wantRecords checks what the next daemon would find.
func wantRecords(t *testing.T, dir string, want ...string) {
	t.Helper()
	var got []string
	for _, exit := range Open(dir, nil).List(api.ExitsRequest{Logs: true}) {
		got = append(got, fmt.Sprint(exit.Service, " ", exit.Count, " since ", exit.First.UTC().Format("15:04"), " ", exit.Log))
	}
	if files, _ := os.ReadDir(dir); !slices.Equal(got, want) || len(files) != len(want) {
		t.Errorf("got %q in %d files, want %q", got, len(files), want)
	}
}

func TestCrashLoopKeepsItsFirstAndItsLastLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for range 90 {
			crash(t, Open(dir, printsTime), "web")
			crash(t, Open(dir, printsTime), "web") // a new daemon sees the same exit
			<-time.After(time.Minute)
		}
		<-time.After(30 * time.Minute)
		crash(t, Open(dir, printsTime), "web")
		wantRecords(t, dir, "web 1 since 00:00 [00:00]", "web 89 since 00:01 [01:29]", "web 1 since 02:00 [02:00]")
	})
}

func TestRecordsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l := Open(dir, printsTime)
		crash(t, l, "db")
		for range 2 * maxPerService {
			<-time.After(loopGap + time.Minute)
			crash(t, l, "web")
		}
		if got := Open(dir, nil).List(api.ExitsRequest{}); len(got) != maxPerService+1 || got[0].Service != "db" || got[0].Log != nil {
			t.Errorf("got %d records, the first %+v", len(got), got[0])
		}

		if err := l.Prune([]string{"web-stack"}); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "torn.json"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		wantRecords(t, dir, "db 1 since 00:00 [00:00]")

		<-time.After(api.StatsKept)
		if err := l.Prune(nil); err != nil {
			t.Fatal(err)
		}
		wantRecords(t, dir)

		for i := range MaxRecords + 1 {
			crash(t, l, fmt.Sprint("web", i))
		}
		if got := len(Open(dir, nil).List(api.ExitsRequest{})); got != MaxRecords {
			t.Errorf("got %d records", got)
		}
	})
}

func TestCrashLoopKeepsEachCode(t *testing.T) {
	l := Open(t.TempDir(), printsTime)
	start := time.Now().Add(-time.Hour)
	for i, code := range []int{1, 2, 3, 3, 4, 5, 6, 7} {
		exit := api.ReplicaExit{Service: "web", Container: "web", Code: code, Time: start.Add(time.Duration(i) * time.Second)}
		if err := l.Add(t.Context(), exit); err != nil {
			t.Fatal(err)
		}
	}

	var got []string
	for _, exit := range l.List(api.ExitsRequest{}) {
		got = append(got, fmt.Sprint(exit.Count, "×", exit.Code))
	}
	if want := []string{"1×1", "1×2", "2×3", "1×4", "3×7"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
