package embedded

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/service"
)

// What stands for docker's commands has their names and texts, so that both programs give the same help.
func TestServiceCommands(t *testing.T) {
	docker := service.Commands(console.New(io.NopCloser(strings.NewReader("")), io.Discard, io.Discard))
	describe := func(cmds []*cobra.Command) string {
		var b strings.Builder
		for _, cmd := range cmds {
			if cmd.Name() == "node" || cmd.Name() == "image" {
				cmds = append(cmds, cmd.Commands()...)
			}
		}
		for _, cmd := range cmds {
			if cmd.Name() != "node" && cmd.Name() != "image" {
				b.WriteString(cmd.Use + ": " + cmd.Short + "\n")
			}
		}
		return b.String()
	}

	if got, want := describe(ServiceCommands(nil)), describe(docker); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// A placeholder parses no flags, so a command below it would ignore those in between.
func TestOnlyServiceExecStaysHere(t *testing.T) {
	for line, stays := range map[string]bool{
		"service exec web sh":                      true,
		"--node host2 service exec web sh":         true,
		"service --node host2 exec web sh":         false,
		"service --host tcp://x exec service exec": false,
		"service logs exec":                        false,
		"service":                                  false,
	} {
		for _, cmd := range ServiceCommands(strings.Fields("minictl " + line)) {
			if cmd.Name() == "service" && cmd.DisableFlagParsing == stays {
				t.Errorf("%s: stays in this program: %v", line, !stays)
			}
		}
	}
}
