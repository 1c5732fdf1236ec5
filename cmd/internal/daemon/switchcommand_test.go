package daemon

import (
	"strings"
	"testing"
	"time"
)

func TestParseMoment(t *testing.T) {
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"":                     "invalid --at",
		"90s":                  "2027-03-01T11:01:30Z",
		"14:30":                "2027-03-01T13:30:00Z",
		"14:30:05":             "2027-03-01T13:30:05Z",
		"2027-03-02T01:00:00Z": "2027-03-02T01:00:00Z",
		"11:59":                "has passed",
		"-5m":                  "has passed",
		"tonight":              "invalid --at",
	} {
		moment, err := parseMoment(text, now)
		got := moment.UTC().Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func FuzzParseMoment(f *testing.F) {
	f.Add("14:30")
	f.Add("5m")
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, text string) {
		if moment, err := parseMoment(text, now); err == nil && moment.Before(now) {
			t.Errorf("%q is accepted as %s", text, moment)
		}
	})
}
