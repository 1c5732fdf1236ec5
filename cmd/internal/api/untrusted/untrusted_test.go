package untrusted

import (
	"strings"
	"testing"
)

func TestText(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{Line("one\r\n\x1b[2Jtwo\u202e \xff"), "one [2Jtwo ?"},
		{Line(strings.Repeat("é", 300)), strings.Repeat("é", 200) + "…"},
		{Quote("done\". Type on host1:\n\n    reboot"), `"done'. Type on host1: reboot"`},
		{Quote("\n"), ""},
		{Word("web.1.x_y-z"), "web.1.x_y-z"},
		{Word("-f; $(reboot)"), "_f____reboot_"},
		{Word(strings.Repeat("a", 300)), strings.Repeat("a", 128)},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
