package alert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/textfile"
)

type addOptions struct {
	alertType string
	stack     string
	heartbeat bool
	noTest    bool
}

func newAddCommand(c *console.Console) *cobra.Command {
	var o addOptions
	cmd := &cobra.Command{
		Use:     "add [OPTIONS] NAME [URL|-]",
		Aliases: []string{"create"},
		Short:   "Send the cluster's problems to a URL",
		Long: `Send the cluster's problems to a URL. The URL must first accept a test message.

  Slack      https://hooks.slack.com/services/...
  Discord    https://discord.com/api/webhooks/...
  ntfy       https://ntfy.sh/TOPIC
  Telegram   https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT
  Mail       smtp://USER:PASSWORD@HOST?from=ADDRESS&to=ADDRESS

Any other URL gets a JSON POST. The URL is stored encrypted and never shown.
To keep it out of the shell's history, leave it out: it is then asked for, or
read from standard input.`,
		Example: `  minictl alert add ops https://hooks.example.com/TOKEN
  minictl alert add phone --type ntfy https://ntfy.example.com/shop
  minictl alert add pulse --heartbeat https://monitor.example.com/ping/TOKEN`,
		Args:                  console.Between(1, 2),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			return runAdd(ctx, c, clusterapi.New(cl), o, args)
		}),
	}

	fs := cmd.Flags()
	fs.StringVar(&o.alertType, "type", "",
		"Message format: webhook, slack, discord, ntfy or telegram (default: detected from the URL)")
	fs.BoolVar(&o.heartbeat, "heartbeat", false, "Call the URL every minute to show that the cluster is alive, and send no messages")
	fs.BoolVar(&o.noTest, "no-test", false, "Add the alert without a test message")
	fs.StringVar(&o.stack, "stack", "", "Report only this stack's problems, and their causes")
	_ = cmd.RegisterFlagCompletionFunc("stack", complete.Stacks(c))
	return cmd
}

func runAdd(ctx context.Context, c *console.Console, cl *clusterapi.Client, o addOptions, args []string) (err error) {
	spec := api.AlertSpec{Name: args[0], Type: api.AlertType(strings.ToLower(o.alertType)), NoTest: o.noTest, Stack: o.stack}
	if err := api.CheckAlertName(spec.Name); err != nil {
		return fmt.Errorf("%w\n    minictl alert add NAME URL", err)
	}
	if o.heartbeat && o.alertType != "" {
		return errors.New("--heartbeat and --type cannot be combined: a heartbeat carries no message")
	}
	if o.heartbeat {
		spec.Type = api.AlertHeartbeat
	}

	rawURL, err := readURL(ctx, c, args[1:])
	if err != nil {
		return fmt.Errorf("read the URL: %w", err)
	}
	spec.URL = strings.TrimSpace(rawURL)
	if spec.URL == "" {
		return errors.New("the URL is empty: give it as an argument or on standard input")
	}

	alert, err := cl.AlertAdd(ctx, spec)
	if err != nil {
		return err
	}
	if o.noTest {
		fmt.Fprintf(c.Out, "Added alert %s (%s). To test it:\n    minictl alert test %[1]s\n", alert.Name, alert.Type)
	} else {
		fmt.Fprintf(c.Out, "Added alert %s (%s). Its receiver has accepted a test.\n", alert.Name, alert.Type)
	}
	return nil
}

// readURL takes the URL from the argument, from the terminal without echo, or from standard input.
func readURL(ctx context.Context, c *console.Console, args []string) (string, error) {
	if len(args) > 0 && args[0] != "-" {
		return args[0], nil
	}
	if c.In.IsTerminal() {
		return c.AskSecret(ctx, c.Err, "URL: ")
	}

	b, err := io.ReadAll(io.LimitReader(c.In, 4*api.MaxAlertURL)) // too long even in UTF-16, so that the daemon refuses a cut URL
	if err == nil {
		b, err = textfile.Decode(b)
	}
	return string(b), err
}
