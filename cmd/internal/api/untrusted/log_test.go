package untrusted

import (
	"slices"
	"strings"
	"testing"
)

func TestLog(t *testing.T) {
	got := Log([]string{"\x1b[31mError:\x1b[0m boom\r\n", "\tat f\a (a.js:1)\n", " \n", "", "Node.js"})
	want := []string{"Error: boom", "    at f (a.js:1)", "Node.js"}
	if !slices.Equal(got, want) || !slices.Equal(Log(got), want) {
		t.Errorf("got %q, and then %q", got, Log(got))
	}

	for _, line := range []string{"x", strings.Repeat("é", 5000)} {
		got := Log(append(slices.Repeat([]string{line}, 100), "last"))
		if len(got) < 10 || len(got) > MaxLogLines || len(strings.Join(got, "")) > MaxLogBytes || got[len(got)-1] != "last" {
			t.Errorf("lines of %d bytes: got %.20q", len(line), got)
		}
	}
}
