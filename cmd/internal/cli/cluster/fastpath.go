package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/runtime/wait"
)

const fastPathCaveat = `The hosts' iptables and nftables rules no longer see each overlay packet. Rules that count,
log, limit or mark these packets, or that match their length or content, have no effect.
A rule that drops the tunnels' port or a host's address still applies, within two seconds.`

// reportFastPath waits until the hosts have followed the setting, and prints where the fast path is active.
func reportFastPath(ctx context.Context, cl *clusterapi.Client, out io.Writer, on bool) error {
	const patience = 10 * time.Second
	for deadline := time.Now().Add(patience); wait.Sleep(ctx, time.Second); {
		status, err := cl.Status(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(status.Findings, func(f api.Finding) bool { return problem.IsAny(f, problem.FastPath, problem.FastPathPartial) })
		isLate := time.Now().After(deadline)

		switch {
		case !on && i < 0:
			fmt.Fprintln(out, "The fast path is off.")
			return nil
		case on && i >= 0 && (isLate || problem.FastPath.Is(status.Findings[i])):
			fmt.Fprintf(out, "%s\n%s\n", status.Findings[i].Cause, fastPathCaveat)
			return nil
		case isLate:
			return errors.New("the hosts have not followed the setting so far: see minictl cluster status")
		}
	}
	return ctx.Err()
}
