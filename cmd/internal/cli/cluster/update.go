package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/containerd/errdefs"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dnsrecords"
)

const (
	encryptUsage = "Encrypt containers' traffic between hosts with WireGuard"
	mtuUsage     = "Largest packet that passes between the hosts (default: their interfaces' MTU)"
)

// updateClient is what update needs of the daemon.
type updateClient interface {
	Update(ctx context.Context, req api.ClusterUpdateRequest) error
	UpdateProgress(ctx context.Context) (api.ClusterUpdateProgress, error)
}

func newUpdateCommand(c *console.Console) *cobra.Command {
	var (
		req                      api.ClusterUpdateRequest
		fastPath, detach         bool
		mtu                      int
		failoverDelay, heartbeat time.Duration
	)

	cmd := &cobra.Command{
		Use:   "update [OPTIONS]",
		Short: "Set up HTTPS and DNS, encrypt the cluster, replace its keys, or set its MTU or failover delay",
		Long: "Set up HTTPS and DNS for routes, encrypt the cluster, replace its keys, or set its MTU or failover delay.\n\n" +
			"No CA is contacted before --acme-email or --acme-directory is set. An empty value takes either back.\n" +
			"Wildcards, and hosts that the CA cannot reach, need --acme-dns-add. Its providers are cloudflare, desec,\n" +
			"digitalocean, duckdns, gandi, hetzner, ovh, and rfc2136 with server=HOST.\n\n" +
			"With --dns-add, which has the same providers, the cluster keeps the A and AAAA records of a domain's routes.\n" +
			"A host leaves them when it dies, and before a planned reboot or removal.\n\n" +
			"With --encrypt the hosts first set up their tunnels, on UDP port 7947. They switch once each reaches all others.\n" +
			"Until then --encrypt=false calls it off; afterwards it is for good.\n" +
			"An unencrypted cluster takes hosts with public addresses only after --encrypt=false.",
		Example: "  minictl cluster update --acme-email me@example.com\n" +
			"  minictl cluster update --acme-dns-add example.com,provider=cloudflare,secret=dns-token\n" +
			"  minictl cluster update --dns-add example.com,provider=cloudflare,secret=dns-token\n" +
			"  minictl cluster update --encrypt\n  minictl cluster update --rotate-keys\n  minictl cluster update --data-path-mtu 1400\n" +
			"  minictl cluster update --failover-delay 1m",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
	}

	fs := cmd.Flags()
	encryptFlag(cmd, &req.Encrypt, encryptUsage+"; false allows plain text on public addresses")
	fs.BoolVar(&fastPath, "fast-path", false, "Speed up containers' traffic between hosts, which then skips most firewall rules")
	fs.BoolVar(&req.RotateKeys, "rotate-keys", false, "Have every host replace its WireGuard key")
	fs.IntVar(&mtu, "data-path-mtu", 0, mtuUsage)
	fs.DurationVar(&failoverDelay, "failover-delay", 0, "How long a host may be silent before its replicas are replaced, from 1s to 24h (at first 15s)")
	fs.DurationVar(&heartbeat, "dispatcher-heartbeat", 0, "A third of --failover-delay, as in Swarm")
	cmd.MarkFlagsMutuallyExclusive("failover-delay", "dispatcher-heartbeat")
	fs.BoolVarP(&detach, "detach", "d", false, "Do not wait for the hosts")
	edge := addEdgeFlags(cmd)
	dns := addDNSFlags(cmd)

	cmd.RunE = withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
		if fs.Changed("fast-path") {
			req.FastPath = &fastPath
		}
		if fs.Changed("data-path-mtu") {
			req.DataPathMTU = &mtu
		}
		if fs.Changed("failover-delay") {
			req.FailoverDelay = &failoverDelay
		}
		if fs.Changed("dispatcher-heartbeat") {
			req.FailoverDelay = new(api.MissedHeartbeats * heartbeat)
		}

		dnsUpdate, err := dns.parse()
		if err == nil && edge.given() {
			err = edge.run(ctx, cl, c)
		}
		if err == nil && dns.given() {
			err = dnsrecords.Update(ctx, cl, c, dnsUpdate)
		}
		isDone := (edge.given() || dns.given()) && req == (api.ClusterUpdateRequest{})
		if err != nil || isDone {
			return err
		}
		if err := runUpdate(ctx, cl, c, req, detach); err != nil || req.FastPath == nil {
			return err
		}
		return reportFastPath(ctx, cl, c.Out, fastPath)
	})

	return cmd
}

func runUpdate(ctx context.Context, cl updateClient, c *console.Console, req api.ClusterUpdateRequest, detach bool) error {
	if req == (api.ClusterUpdateRequest{}) {
		return errors.New("nothing to update: give --encrypt, --rotate-keys, --data-path-mtu, --failover-delay or an option for routes, such as --acme-email")
	}

	if err := cl.Update(ctx, req); err != nil {
		return err
	}

	encrypt := req.Encrypt != nil && *req.Encrypt
	if encrypt || req.RotateKeys {
		if detach {
			fmt.Fprintln(c.Out, "The update has begun and continues in the background.")
			return nil
		}

		if err := awaitUpdate(ctx, cl, c); err != nil {
			return err
		}
	}

	switch {
	case encrypt:
		fmt.Fprintln(c.Out, "The cluster is encrypted.")
	case req.Encrypt != nil:
		fmt.Fprintln(c.Out, "The cluster stays unencrypted, and may send plain text between public addresses.")
	}

	if req.RotateKeys {
		fmt.Fprintln(c.Out, "Every host that is up has a new key.")
	}

	if req.FailoverDelay != nil {
		fmt.Fprintf(c.Out, "A silent host's replicas are replaced after %s.\n", *req.FailoverDelay)
	}

	switch mtu := req.DataPathMTU; {
	case mtu == nil:
	case *mtu == 0:
		fmt.Fprintln(c.Out, "The data path's MTU follows the hosts' interfaces.")
	default:
		fmt.Fprintf(c.Out, "The data path's MTU is at most %d.\n", *mtu)
	}

	return nil
}

const (
	// An update that has stood still for updateQuiet says what it waits for. A repeated handshake takes five seconds.
	updateQuiet = 7 * time.Second
	// After updatePatience it gives up. That outlasts the minute for which a host waits its turn to replace its key.
	updatePatience = 75 * time.Second
)

// awaitUpdate waits until the hosts have followed, also through an election.
func awaitUpdate(ctx context.Context, cl updateClient, c *console.Console) error {
	var waiting []string
	for since, said := time.Now(), false; ; {
		p, err := cl.UpdateProgress(ctx)
		switch {
		case errdefs.IsUnavailable(err):
			p.Waiting = []string{"the cluster has no leader"}
		case err != nil || len(p.Waiting) == 0:
			return err
		}

		if !slices.Equal(p.Waiting, waiting) {
			waiting, since, said = p.Waiting, time.Now(), false
		}

		switch still := time.Since(since); {
		case still > updatePatience:
			return fmt.Errorf("the update is unfinished, and continues by itself once this is mended:\n  %s", strings.Join(waiting, "\n  "))
		case still > updateQuiet && !said:
			fmt.Fprintf(c.Err, "Waiting, also if you interrupt this command:\n  %s\n", strings.Join(waiting, "\n  "))
			said = true
		}

		if !wait.Sleep(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}
	}
}
