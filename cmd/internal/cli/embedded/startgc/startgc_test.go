package startgc

import (
	"os"
	"strings"
	"testing"
)

func TestDelay(t *testing.T) {
	for _, c := range []struct{ env, atStart, restored string }{{"A=1", "400", ""}, {"GOGC=50", "50", "50"}} {
		for _, v := range Delay([]string{c.env}) {
			name, value, _ := strings.Cut(v, "=")
			t.Setenv(name, value)
		}

		atStart := os.Getenv("GOGC")
		RestoreEnv()
		if restored := os.Getenv("GOGC"); atStart != c.atStart || restored != c.restored {
			t.Errorf("GOGC is %q, then %q: want %+v", atStart, restored, c)
		}
	}
}
