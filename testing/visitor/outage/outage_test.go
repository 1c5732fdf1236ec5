package outage

import (
	"errors"
	"slices"
	"testing"
	"time"
)

const s = time.Second

// failures returns a failed visit for each second from first to last, and then one that is served.
func failures(target string, first, last time.Duration) (visits []Visit) {
	for at := first; at <= last+s; at += s {
		visits = append(visits, Visit{At: at, Target: target, Failed: at <= last})
	}
	return visits
}

func problem(at time.Duration) Message  { return Message{At: at, Open: 1} }
func allClear(at time.Duration) Message { return Message{At: at} }

func TestWhatIsAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		visits []Visit
		want   int
	}{
		"29 s":                     {failures("a", 0, 29*s), 0},
		"30 s":                     {failures("a", 0, 30*s), 1},
		"not over":                 {failures("a", 0, 40*s)[:35], 1},
		"served in between":        {slices.Concat(failures("a", 0, 20*s), failures("a", 22*s, 42*s)), 0},
		"one target after another": {slices.Concat(failures("a", 0, 20*s)[:20], failures("b", 20*s, 40*s)), 0},
		"another target is served": {slices.Insert(failures("a", 0, 30*s), 15, Visit{At: 15 * s, Target: "b"}), 1},
	} {
		if got := (History{Visits: c.visits}).Outages(Promised()); len(got) != c.want {
			t.Errorf("%s: %+v, want %d outages", name, got, c.want)
		}
	}
}

// In the next two tests the client fails from 100 s to 160 s, so a message is due by 190 s.

func TestStatusDuringOutage(t *testing.T) {
	for name, c := range map[string]struct {
		status Status
		want   error
	}{
		"a problem":             {Status{Asked: 140 * s, Answered: 140 * s}, nil},
		"green after 29 s":      {Status{Asked: 129 * s, Answered: 135 * s, Green: true}, nil},
		"green after 30 s":      {Status{Asked: 130 * s, Answered: 130 * s, Green: true}, ErrGreen},
		"green again too early": {Status{Asked: 155 * s, Answered: 155 * s, Green: true}, ErrGreen},
		"green at the recovery": {Status{Asked: 150 * s, Answered: 156 * s, Green: true}, nil},
	} {
		h := History{Visits: failures("a", 100*s, 160*s), Statuses: []Status{{Asked: 110 * s}, c.status}, Messages: []Message{problem(120 * s)}}
		if err := Check(h.Outages(Promised()), time.Hour); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestMessageAfterOutage(t *testing.T) {
	for name, c := range map[string]struct {
		messages []Message
		mute     time.Duration
		want     error
	}{
		"none":                          {want: ErrSilent},
		"told and resolved":             {messages: []Message{problem(140 * s), allClear(180 * s)}},
		"just in time":                  {messages: []Message{problem(190 * s)}},
		"too late":                      {messages: []Message{problem(191 * s)}, want: ErrSilent},
		"only an all-clear":             {messages: []Message{allClear(170 * s)}, want: ErrSilent},
		"a relapse":                     {messages: []Message{problem(50 * s)}},
		"an earlier, resolved problem":  {messages: []Message{problem(50 * s), allClear(90 * s)}, want: ErrSilent},
		"taken back":                    {messages: []Message{problem(110 * s), allClear(150 * s)}, want: ErrSilent},
		"one ends, the next begins":     {messages: []Message{problem(50 * s), allClear(105 * s), problem(140 * s)}},
		"no manager could send":         {mute: 120 * s},
		"none could after the deadline": {mute: 191 * s, want: ErrSilent},
	} {
		outages := History{Visits: failures("a", 100*s, 160*s), Messages: c.messages, Mute: []time.Duration{c.mute}}.Outages(Promised())
		if err := Check(outages, 190*s); err != nil {
			t.Errorf("%s: before the deadline has passed: %v", name, err)
		}
		if err := Check(outages, time.Hour); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestSummary(t *testing.T) {
	h := History{
		Visits:   slices.Concat(failures("a", 0, 50*s), failures("b", s, 60*s), failures("a", 70*s, 110*s), failures("a", 200*s, 240*s)),
		Statuses: []Status{{Asked: 5 * s, Answered: 5 * s, Green: true}, {Asked: 11 * s, Answered: 12 * s}},
		Messages: []Message{problem(40 * s), problem(45 * s), allClear(140 * s)},
		Mute:     []time.Duration{210 * s},
	}

	const want = "outages judged: 3; in the status: 1 (median 12 s, longest 12 s); in a message: 1 (median 40 s, longest 40 s); " +
		"under an open message: 1; no manager could send: 1"
	if got := Summary(Distinct(h.Outages(Promised()))); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
