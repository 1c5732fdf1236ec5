package complete

import (
	"context"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Alerts offers the names of the alerts.
func Alerts(c *console.Console) Func {
	return names(c, func(ctx context.Context, cl *client.Client) (out []string, err error) {
		alerts, err := clusterapi.New(cl).Alerts(ctx)
		for _, alert := range alerts {
			out = append(out, alert.Name)
		}
		return out, err
	})
}
