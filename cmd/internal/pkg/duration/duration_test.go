package duration

import (
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "15m": 15 * time.Minute, "1d": 24 * time.Hour, "1.5d": 36 * time.Hour, "7d1h30m": 169*time.Hour + 30*time.Minute,
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}

	for _, text := range []string{"", "1", "d", "1x", "-1d", "1d-1h", "1h1d", "1d1d", "1d5", "1dh", "1day", "106752d", "106751d24h"} {
		if got, err := Parse(text); err == nil {
			t.Errorf("%q is accepted as %v", text, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("106751d23h")
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := Parse(text); err == nil && d < 0 && !strings.HasPrefix(text, "-") {
			t.Errorf("%q overflows to %v", text, d)
		}
	})
}
