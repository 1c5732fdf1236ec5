//go:build linux

package logs

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/need"
)

func second(n int) time.Time { return t0.Add(time.Duration(n) * time.Second) }

// writeSeconds writes an entry of 8 KB for each of the seconds from start to before end.
func writeSeconds(w *Writer, start, end int) {
	for n := start; n < end; n++ {
		w.Write(Stdout, fmt.Appendf(nil, "%d %s\n", n, strings.Repeat("x", 8000)), second(n))
	}
}

// bytesRead returns how much this process has read from files.
func bytesRead(t *testing.T) (n int64) {
	t.Helper()
	counters, err := os.ReadFile("/proc/self/io")
	if err != nil {
		need.Missing(t, err.Error())
	}
	if _, err := fmt.Sscanf(string(counters), "rchar: %d", &n); err != nil {
		t.Fatal(err)
	}
	return n
}

// checkPeriod compares a period's entries with those of the whole log, and returns the bytes that reading the period took.
func checkPeriod(t *testing.T, dir string, since, until, wantEntries int) (cost int64) {
	t.Helper()
	want := slices.DeleteFunc(collect(t, dir, Options{Tail: -1}), func(e Entry) bool {
		return e.Time.Before(second(since)) || e.Time.After(second(until))
	})

	before := bytesRead(t)
	got := collect(t, dir, Options{Tail: -1, Since: second(since), Until: second(until)})
	cost = bytesRead(t) - before

	if len(got) != wantEntries || text(got) != text(want) {
		t.Errorf("seconds %d to %d: %d entries, want %d; the whole log has %d of them", since, until, len(got), wantEntries, len(want))
	}
	return cost
}

func TestPeriodCostsThePeriod(t *testing.T) {
	for name, limits := range map[string]Limits{
		"one file":   {},
		"rotated":    {MaxSize: 3 * blockSize / 2, MaxFiles: 100},
		"compressed": {MaxSize: 3 * blockSize / 2, MaxFiles: 100, Compress: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			w := newWriter(t, dir, limits)
			writeSeconds(w, 0, 500)
			w.Close()

			w = newWriter(t, dir, limits) // after a restart, and with a clock that has stepped back
			writeSeconds(w, 300, 700)
			w.Close()

			for _, c := range []struct{ since, until, entries int }{{0, 4, 5}, {400, 404, 10}, {695, 9999, 5}, {800, 900, 0}} {
				if cost := checkPeriod(t, dir, c.since, c.until, c.entries); cost > 5*blockSize {
					t.Errorf("seconds %d to %d: read %d bytes of a log of 7 MB", c.since, c.until, cost)
				}
			}
		})
	}
}

func TestIndexThatIsOutOfDate(t *testing.T) {
	for name, damage := range map[string]func(dir string) error{
		"missing":       func(dir string) error { return os.Remove(indexPath(dir, 0)) },
		"half a record": func(dir string) error { return os.Truncate(indexPath(dir, 0), recordSize*3/2) },
		"zeros":         func(dir string) error { return os.WriteFile(indexPath(dir, 0), make([]byte, 3*recordSize), 0o600) },
		"of another log": func(dir string) error {
			log, _ := os.ReadFile(Path(dir))
			return os.WriteFile(Path(dir), bytes.ReplaceAll(log, []byte(t0.Format(`"2006-`)), []byte(`"1999-`)), 0o600)
		},
		"of a truncated log": func(dir string) error { return os.Truncate(Path(dir), 0) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			w := newWriter(t, dir, Limits{})
			writeSeconds(w, 0, 150)
			w.Close()
			if err := damage(dir); err != nil {
				t.Fatal(err)
			}
			if got, all := collect(t, dir, Options{Tail: -1, Until: second(-1)}), collect(t, dir, Options{Tail: -1}); len(all) > 0 &&
				all[0].Time.Before(t0) && len(got) != len(all) {
				t.Errorf("%d of %d entries", len(got), len(all))
			}

			w = newWriter(t, dir, Limits{})
			writeSeconds(w, 1000, 1150)
			w.Close()
			if cost := checkPeriod(t, dir, 1010, 1014, 5); cost > 4*blockSize {
				t.Errorf("read %d bytes: the index was not mended", cost)
			}
		})
	}
}

func TestRotationRemovesIndexes(t *testing.T) {
	dir := t.TempDir()
	w := newWriter(t, dir, Limits{MaxSize: 3 * blockSize / 2, MaxFiles: 2})
	writeSeconds(w, 0, 230)
	w.Close()

	if indexes, _ := filepath.Glob(filepath.Join(dir, indexName+"*")); len(indexes) != 2 {
		t.Errorf("indexes: %q", indexes)
	}
}

// FuzzIndex: whatever an index contains, only entries of the period are read, and the reading ends.
func FuzzIndex(f *testing.F) {
	f.Add(block{End: 70, Times: timeRange{1, 2}}.encode())
	f.Fuzz(func(t *testing.T, index []byte) {
		dir := t.TempDir()
		w := newWriter(t, dir, Limits{})
		writeSeconds(w, 0, 3)
		w.Close()
		if err := os.WriteFile(indexPath(dir, 0), index, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := collect(t, dir, Options{Tail: -1, Since: second(1)}); len(got) > 2 {
			t.Errorf("%d entries", len(got))
		}
	})
}
