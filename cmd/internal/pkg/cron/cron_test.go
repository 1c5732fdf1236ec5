package cron

import (
	"strings"
	"testing"
	"time"
)

const layout = "2006-01-02T15:04"

func at(t *testing.T, text string) time.Time {
	t.Helper()
	v, err := time.Parse(layout, text)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestTimes(t *testing.T) {
	const berlin = "CRON_TZ=Europe/Berlin "
	for _, tt := range []struct{ schedule, from, want string }{ // in UTC
		{"0 3 * * *", "2026-01-01T03:00", "2026-01-02T03:00 2026-01-03T03:00"},
		{" @daily\n", "2026-01-01T03:00", "2026-01-02T00:00"},
		{"@every 90m", "2026-01-01T03:07", "2026-01-01T04:37 2026-01-01T06:07"},
		{"0 0 13 * fri", "2026-01-08T00:00", "2026-01-09T00:00 2026-01-13T00:00 2026-01-16T00:00"},
		{"0 0 * * 7", "2026-01-01T00:00", "2026-01-04T00:00"},
		{"*/60 * * * *", "2026-01-01T00:10", "2026-01-01T01:00 2026-01-01T02:00"},
		{"*/90 * * * *", "2026-01-01T00:10", "2026-01-01T01:00 2026-01-01T02:00"},
		{"0 */24 * * *", "2026-01-01T00:10", "2026-01-02T00:00 2026-01-03T00:00"},
		{"5-5/2 03 * */12 SUN", "2026-01-20T00:00", "2026-01-25T03:05 2027-01-03T03:05"},
		{"0 0 * * sat-sun", "2026-01-01T00:00", "2026-01-03T00:00 2026-01-04T00:00 2026-01-10T00:00"},
		{"0 0 */2 * 1", "2026-01-01T00:00", "2026-01-05T00:00 2026-01-19T00:00"},
		{"@annually", "2026-01-01T00:00", "2027-01-01T00:00"},
		{"@midnight", "2026-01-01T00:00", "2026-01-02T00:00"},
		{"0 0 29 2 *", "2026-01-01T00:00", "2028-02-29T00:00 2032-02-29T00:00"},
		{"TZ=Asia/Kolkata @daily", "2026-01-01T00:00", "2026-01-01T18:30"},
		{berlin + "30 2 * * *", "2026-03-28T00:00", "2026-03-28T01:30 2026-03-29T01:30 2026-03-30T00:30"}, // a night without 2:30
		{berlin + "30 2 * * *", "2026-10-24T00:00", "2026-10-24T00:30 2026-10-25T00:30 2026-10-26T01:30"}, // one with two
		{berlin + "30 * * * *", "2026-10-25T00:00", "2026-10-25T00:30 2026-10-25T01:30 2026-10-25T02:30"},
	} {
		s, err := Parse(tt.schedule)
		if err != nil {
			t.Fatal(err)
		}

		timer, fired := s.Advance(Timer{}, at(t, tt.from).In(time.FixedZone("the host's", 7200)))
		if fired {
			t.Errorf("%q fires when it is set", tt.schedule)
		}
		for want := range strings.FieldsSeq(tt.want) {
			got := timer.Next
			if timer, fired = s.Advance(timer, got); !fired || got.Format(layout) != want {
				t.Errorf("%q: got %v, which fires: %v; want %s", tt.schedule, got, fired, want)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	for text, want := range map[string]string{
		"":                          "empty",
		"0 0 3 * * *":               "5 fields",
		"61 * * * *":                "61",
		"0 0 30 2 *":                "never",
		", * * * *":                 "never",
		"@reboot":                   "unrecognized descriptor",
		"@manual":                   "not supported",
		"0 0 1,L * *":               "day-of-month syntax",
		"0 0 15W * *":               "day-of-month syntax",
		"0 0 * * FRI#2":             "#n/#L syntax",
		"H/5 * * * *":               "h expressions",
		"@every 0s":                 "at least 1s",
		"TZ=Europe/Atlantis @daily": "unknown time zone",
		"TZ=Local @daily":           "own time zone",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// Each case lists what a clock shows, with a ! where the timer fires.
func TestClockSteps(t *testing.T) {
	for name, tt := range map[string]struct{ schedule, clock string }{
		"an outage":      {"0 3 * * *", "2026-01-01T00:00 2026-01-09T12:00! 2026-01-09T12:01 2026-01-10T03:00!"},
		"back":           {"0 * * * *", "2026-01-01T00:30 2026-01-01T01:00! 2026-01-01T02:00! 2026-01-01T00:59 2026-01-01T01:00 2026-01-01T02:00 2026-01-01T03:00!"},
		"ahead and back": {"0 3 * * *", "2026-01-01T02:00 2026-01-01T04:00! 2026-01-01T02:01 2026-01-01T03:00 2026-01-02T03:00!"},
		"years ahead":    {"0 3 * * *", "2026-01-01T02:00 2026-01-01T03:00! 2036-01-01T00:00! 2026-01-01T02:59 2026-01-01T03:00 2026-01-02T03:00!"},
		"a week ahead":   {"0 3 * * *", "2026-01-01T04:00 2026-01-08T04:00! 2026-01-01T05:00 2026-01-02T03:00! 2026-01-08T02:00! 2026-01-08T03:00!"},
		"set by a fool":  {"0 3 * * *", "2036-01-01T00:00 2026-01-01T00:00 2026-01-01T03:00!"},
		"a dead battery": {"0 3 * * *", "2026-01-01T02:00 2026-01-01T03:00! 1970-01-01T00:00 2026-01-01T09:00 2026-01-02T03:00!"},
		"an interval":    {"@every 1h", "2026-01-01T00:00 2036-01-01T00:00! 2026-01-01T00:10 2026-01-01T01:09 2026-01-01T01:10!"},
	} {
		s, _ := Parse(tt.schedule)
		var timer Timer
		for word := range strings.FieldsSeq(tt.clock) {
			now, want := strings.CutSuffix(word, "!")
			var fired bool
			if timer, fired = s.Advance(timer, at(t, now)); fired != want {
				t.Errorf("%s: fires at %s: %v", name, now, fired)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"0 3 * * *", "@every 5s", "TZ=America/Santiago @daily", "TZ=Australia/Lord_Howe */20 1,2 * * *"} {
		f.Add(text, uint32(1775300000))
		f.Add(text, uint32(1788600000))
	}

	f.Fuzz(func(t *testing.T, text string, seconds uint32) {
		s, err := Parse(text)
		if err != nil {
			return
		}

		now := time.Unix(int64(seconds), 0)
		timer, _ := s.Advance(Timer{}, now)
		for range 8 {
			if !timer.Next.After(now) {
				t.Fatalf("after %v comes %v", now, timer.Next)
			}

			var fired bool
			now = timer.Next
			if timer, fired = s.Advance(timer, now); !fired {
				t.Fatalf("does not fire at %v", now)
			}
		}
	})
}

func TestDaysToHours(t *testing.T) {
	for text, want := range map[string]string{
		"@every 1d": "@every 24h", "@every 1d30m": "@every 24h30m0s", "@every  90m": "@every  90m", "@every day": "@every day",
		"0 3 * * wed": "0 3 * * wed", "": "",
	} {
		if got := DaysToHours(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
