package history

import (
	"errors"
	"slices"
	"testing"
	"time"
)

const lag = 3

// sound returns a history with one observation of each kind at the times 0 to 29. Version 2 is deployed at 10 and runs
// from 15. There are checkpoints at 5 and 20.
func sound() *History {
	h := &History{Writer: "db", Deploys: []Deploy{{0, "db", 1}, {10, "db", 2}}}
	var rows []int64
	for at := range time.Duration(30) {
		version := 1 + int(at)/15
		r := Replica{Service: "db", Version: version, Host: "a"}
		a := Answer{Began: at, Ended: at, Service: "db", Via: "a", Version: version, Data: 77, Row: int64(at) + 1}
		s := Report{At: at, Host: "a", Service: "db", Running: 1}
		h.Censuses, h.Answers, h.Reports = append(h.Censuses, Census{at, at, []Replica{r}}), append(h.Answers, a), append(h.Reports, s)

		if at == 5 || at == 20 {
			h.Checkpoints = append(h.Checkpoints, Checkpoint{
				At: at, Hosts: []string{"a"}, Goals: []Goal{{Service: "db", Replicas: 1, Version: version, Hosts: []string{"a"}}},
				Replicas: []Replica{r}, Answers: []Answer{a}, Reports: []Report{s}, Rows: slices.Clone(rows),
			})
		}
		rows = append(rows, a.Row)
	}
	return h
}

func TestCheck(t *testing.T) {
	var h *History
	var c *Checkpoint // its last
	outage := func(n int) { h.Answers = slices.Delete(h.Answers, 10, 10+n) }
	stop := func() { c.Replicas, c.Answers, c.Rows, c.Reports[0].Running = nil, nil, nil, 0 }
	wait := func() { stop(); c.Goals[0].Replicas, c.Goals[0].Waits = 0, true }
	restore := func(copied, ended time.Duration) { // rows 11 to 15, of the times 10 to 14, are gone
		h.Restores, c.Rows = []Restore{{Copied: copied, Ended: ended, Undone: 12}}, slices.Delete(c.Rows, 10, 15)
	}
	upload := func(found ...int64) {
		h.Answers[12].Row, h.Answers[12].Volume = 99, "uploads"
		c.Volumes = map[string][]int64{"uploads": append([]int64{}, found...)}
	}
	claim := func(running, times int) {
		for i := range times {
			h.Reports[10+i].Running = running
		}
	}

	for _, tc := range []struct {
		name   string
		want   error
		change func()
	}{
		{"nothing", nil, func() {}},

		{"another database answers once", ErrData, func() { h.Answers[12].Data = 78 }},
		{"the last row is lost", ErrData, func() { c.Rows = c.Rows[:19] }},
		{"all rows are lost", ErrData, func() { c.Rows = []int64{} }},
		{"rows are lost and return", ErrData, func() { h.Checkpoints[0].Rows = []int64{1} }},
		{"an unacknowledged row is there", nil, func() { c.Rows = append(c.Rows, 99) }},
		{"a restore gives up rows", nil, func() { restore(10, 14) }},
		{"a copy is older than it says", ErrData, func() { restore(11, 14) }},
		{"a row is lost after a restore", ErrData, func() { restore(10, 13) }},
		{"rows are lost before a restore", ErrData, func() { restore(10, 21) }},
		{"a restore has no effect", ErrData, func() { h.Restores = []Restore{{Copied: 10, Ended: 14, Undone: 12}} }},
		{"a restore is taken back", nil, func() { h.Restores = []Restore{{Copied: 10, Ended: 14, Undone: 12}, {Copied: 13, Ended: 16}} }},
		{"a row is in its own volume", nil, func() { upload(99) }},
		{"a volume lacks its row", ErrData, func() { upload() }},
		{"another volume is restored", ErrData, func() { upload(); h.Restores = []Restore{{Copied: 10, Ended: 14}} }},
		{"an export has the rows of its time", nil, func() { h.Exports = []Export{{At: 25, Copied: 10, Rows: c.Rows[:10]}} }},
		{"an export is older than it says", ErrData, func() { h.Exports = []Export{{At: 25, Copied: 11, Rows: c.Rows[:10]}} }},
		{"an export of the data that a restore has replaced", nil, func() {
			h.Restores, h.Checkpoints = []Restore{{Copied: 10, Ended: 14, Undone: 12}}, nil
			h.Exports = []Export{{At: 25, Copied: 13, Rows: c.Rows[:13]}}
		}},
		{"an export is empty", ErrData, func() { h.Exports = []Export{{At: 25, Copied: 10, Rows: []int64{}}} }},
		{"an old row is lost after a verdict", ErrData, func() { h.Judged, c.Rows = 15, c.Rows[1:] }},

		{"a second server", ErrWriters, func() { h.Censuses[12].Replicas = append(h.Censuses[12].Replicas, c.Replicas[0]) }},

		{"versions alternate in an update", nil, func() { h.Answers[12].Version = 2 }},
		{"a version answers too early", ErrVersion, func() { h.Answers[9].Version = 2 }},
		{"the old version answers again", ErrVersion, func() { h.Answers[25].Version = 1 }},
		{"the old version runs again", ErrVersion, func() { h.Censuses[25].Replicas[0].Version = 1 }},
		{"the old version answers slowly", nil, func() { h.Answers[25].Version, h.Answers[25].Began = 1, 14 }},
		{"a rollback", nil, func() { h.Answers[25].Version, h.Deploys = 1, append(h.Deploys, Deploy{22, "db", 1}) }},
		{"the update has no effect", ErrVersion, func() { c.Replicas[0].Version = 1 }},

		{"it stays down", ErrDown, stop},
		{"it runs elsewhere", ErrDown, func() { c.Replicas[0].Host = "b" }},
		{"a port is closed", ErrDown, func() { c.Answers[0].Via = "b" }},
		{"it has no port", nil, func() { c.Answers, c.Goals[0].Internal = nil, true }},
		{"the update stalls", ErrDown, func() { c.Reports[0].Updating = true }},

		{"a short outage is not reported", nil, func() { outage(lag) }},
		{"a long outage is not reported", ErrStatus, func() { outage(lag + 1) }},
		{"a long outage is reported", nil, func() { outage(8); claim(0, 8) }},
		{"too many are counted briefly", nil, func() { claim(2, lag) }},
		{"too many are counted for long", ErrStatus, func() { claim(2, lag+1) }},
		{"too few are counted", ErrStatus, func() { c.Reports[0].Running = 0 }},
		{"a host does not know the service", ErrStatus, func() { c.Reports = nil }},
		{"it waits in silence", ErrStatus, wait},
		{"it waits and says why", nil, func() { wait(); c.Reasons = map[string]string{"db": "a is drained"} }},

		{"a volume is gone", ErrDestroyed, func() { c.Gone = []string{"volume v"} }},
	} {
		h = sound()
		c = &h.Checkpoints[1]
		tc.change()

		err := h.Check(lag)
		for _, guarantee := range []error{ErrData, ErrWriters, ErrVersion, ErrDown, ErrStatus, ErrDestroyed} {
			if errors.Is(err, guarantee) != errors.Is(tc.want, guarantee) {
				t.Errorf("%s: got %v, want %v", tc.name, err, tc.want)
			}
		}
	}
}
