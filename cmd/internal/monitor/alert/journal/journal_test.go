package journal

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/minictl/minictl/cmd/internal/api"
)

func drawJournal(t *rapid.T) Journal {
	number := func() uint64 { return rapid.Uint64Range(1, 3).Draw(t, "number") }
	word := func() string { return rapid.SampledFrom([]string{"a", "b"}).Draw(t, "word") }
	moment := func() time.Time { return time.Time{}.Add(time.Duration(number()-1) * time.Hour) }

	j := Journal{Silence: Silence{number(), moment()}, Deliveries: map[string]Delivery{word(): {Version: number(), Error: word()}}}
	for range number() {
		incident := Incident{ID: ID{number(), word()}, Version: number(), ProblemRecord: api.ProblemRecord{Headline: word(), End: moment()}}
		j.Incidents = append(j.Incidents, incident.WithStage(word(), Stage(number())))
	}
	return Journal{}.Merge(j)
}

func TestCopiesConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b, c := drawJournal(t), drawJournal(t), drawJournal(t)
		want := a.Merge(b).Merge(c)
		for how, got := range map[string]Journal{
			"in another order": c.Merge(b).Merge(a),
			"twice":            want.Merge(b),
			"as changes":       a.Merge(want.ChangesSince(a)),
		} {
			if got.Digest() != want.Digest() {
				t.Fatalf("merged %s:\n%s\nwant\n%s", how, encode(got), encode(want))
			}
		}
	})
}

func TestBounds(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	changes := Journal{Incidents: []Incident{{ID: ID{1, "open for a year"}, Version: 1}}}
	for age := range 2 * MaxEnded {
		version := uint64(5000 - age)
		end := now.Add(-time.Duration(age)*time.Hour - time.Minute)
		changes.Incidents = append(changes.Incidents, Incident{ID: ID{version, "hourly"}, Version: version, ProblemRecord: api.ProblemRecord{End: end}})
	}

	j := Journal{}.Merge(changes)
	if kept, listed := len(j.Incidents), len(j.History(now)); kept != MaxEnded+1 || listed != 7*24+1 {
		t.Errorf("%d incidents are kept, and %d listed", kept, listed)
	}
}
