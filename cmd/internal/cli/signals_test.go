package cli_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func TestNoSignalIsCaughtForACommandThatOwnsThem(t *testing.T) {
	for _, line := range []string{"daemon", "--debug --host unix:///x daemon"} {
		daemon := &cobra.Command{Use: "daemon", Annotations: map[string]string{console.OwnsSignals: ""}}
		daemon.RunE = func(cmd *cobra.Command, _ []string) error {
			if cmd.Context().Done() != nil {
				t.Errorf("%s: the CLI waits for a signal", line)
			}
			return nil
		}

		streams := cli.Streams{In: io.NopCloser(strings.NewReader("")), Out: io.Discard, Err: io.Discard}
		if code := cli.Main(context.WithoutCancel(t.Context()), strings.Fields(line), streams, daemon); code != 0 {
			t.Errorf("%s: exit code %d", line, code)
		}
	}
}
