package closingports

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func TestAskWithoutTerminal(t *testing.T) {
	port := api.FirewalledPort{Publisher: "web", Protocol: "tcp", First: 80, Last: 80, Firewall: "ufw"}
	denied := port
	denied.ByName = true

	for _, c := range []struct {
		args    string
		ports   []api.FirewalledPort
		open    bool
		refusal string
	}{
		{"", nil, false, ""},
		{"", []api.FirewalledPort{port}, false, "add --open-firewall"},
		{"--open-firewall", []api.FirewalledPort{port}, true, ""},
		{"--open-firewall=false", []api.FirewalledPort{denied}, false, ""},
		{"--open-firewall", []api.FirewalledPort{denied}, false, "by its number"},
	} {
		var choice Choice
		flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
		choice.AddFlag(flags)
		if err := flags.Parse(strings.Fields(c.args)); err != nil {
			t.Fatal(err)
		}

		open, err := choice.Ask(t.Context(), console.New(io.NopCloser(strings.NewReader("yes\n")), io.Discard, io.Discard), c.ports)
		if (err != nil) != (c.refusal != "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) || (err == nil && open != c.open) {
			t.Errorf("%+v: %v, %v", c, open, err)
		}
	}
}
