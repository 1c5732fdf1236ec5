package compose

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
)

func (g *global) newUpCommand() *cobra.Command {
	o, began := logsOptions{follow: true, tail: "all"}, time.Now()
	cmd := deploy.NewUpCommand(g.c, &g.files, func(ctx context.Context, files *composefile.Project, services []string) error {
		p, err := g.openNamed(ctx, files.Name, files)
		if err != nil {
			return err
		}
		return p.followSince(ctx, began, services, o)
	})

	cmd.ValidArgsFunction = g.completeServices
	o.addLayoutFlags(cmd.Flags(), "")
	return cmd
}

// followSince follows the logs from a time on, which it translates to the daemon's clock.
func (p *project) followSince(ctx context.Context, began time.Time, names []string, o logsOptions) error {
	info, err := p.cl.Info(ctx, client.InfoOptions{})
	if err != nil {
		return err
	}
	now, err := time.Parse(time.RFC3339Nano, info.Info.SystemTime)
	if err != nil {
		return fmt.Errorf("read the daemon's time: %w", err)
	}

	o.since = formatTime(now.Add(-time.Since(began)))
	fmt.Fprintln(p.c.Err, "Following the logs. Ctrl-C stops nothing.")
	err = p.logs(ctx, names, o)
	if ctx.Err() != nil {
		fmt.Fprintf(p.c.Err, "\n%s runs on. To stop it: %s stop\n", p.name, p.command())
	}
	return err
}
