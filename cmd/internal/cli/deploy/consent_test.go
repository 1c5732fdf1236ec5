package deploy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestSwitchStorageFlag(t *testing.T) {
	for line, want := range map[string]string{
		"--switch-storage web":                            "{true []} [web]",
		"--switch-storage=false":                          "{false []} []",
		"--switch-storage=db:/data/ --switch-storage=web": "{false [db:/data web]} []",
		"--switch-storage=/data":                          "want SERVICE:PATH",
		"--switch-storage=db:":                            "want SERVICE:PATH",
	} {
		var o options
		flags := pflag.NewFlagSet("deploy", pflag.ContinueOnError)
		addSharedFlags(flags, &o)
		err := flags.Parse(strings.Fields(line))
		if got := fmt.Sprint(o.consent, flags.Args(), err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}
