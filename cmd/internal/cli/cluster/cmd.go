// Package cluster implements the minictl cluster commands: forming a cluster, inspecting it and recovering it.
package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/inspect"
	"github.com/minictl/minictl/cmd/internal/cli/jobs"
	"github.com/minictl/minictl/cmd/internal/cli/rebalance"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// NewCommand returns the minictl cluster command.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{Use: "cluster COMMAND", Short: "Manage the cluster of hosts",
		Example: "  minictl cluster init --advertise-addr eth0\n  minictl cluster status"}
	cmd.AddCommand(newInitCommand(c), newJoinCommand(c), newTokenCommand(c), newLeaveCommand(c), newStatusCommand(c),
		newPsCommand(c), newClaimCommand(c), newFindCommand(c), newAdvertiseCommand(c), newRecoverCommand(c), newRejoinCommand(c),
		newBackupCommand(c), newRestoreCommand(c), newAcceptCommand(c), newCACommand(c), newUpdateCommand(c), newStatsCommand(c),
		rebalance.NewCommand(c))
	return cmd
}

// withClient is like Console.WithClient, for the /cluster routes.
func withClient(c *console.Console, do func(context.Context, *clusterapi.Client, []string) error) func(*cobra.Command, []string) error {
	return c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
		return do(ctx, clusterapi.New(cl), args)
	})
}

// initClient is what init needs of the daemon.
type initClient interface {
	Init(ctx context.Context, req api.ClusterInitRequest) (api.ClusterInitResponse, error)
	Status(ctx context.Context) (api.ClusterStatus, error)
}

// newInitCommand returns cluster init. A single host is already a cluster of one, so init only opens it to others.
func newInitCommand(c *console.Console) *cobra.Command {
	var req api.ClusterInitRequest
	var pools []net.IPNet
	cmd := &cobra.Command{
		Use:                   "init [OPTIONS]",
		Short:                 "Create a cluster with this host as its first node",
		Example:               "  minictl cluster init\n  minictl cluster init --advertise-addr eth0",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			for _, p := range pools {
				prefix, err := netip.ParsePrefix(p.String())
				if err != nil {
					return fmt.Errorf("invalid --default-addr-pool %s: %w", &p, err)
				}
				req.AddrPools = append(req.AddrPools, prefix)
			}
			return runInit(ctx, cl, c, req)
		}),
	}

	fs := cmd.Flags()
	fs.StringVar(&req.AdvertiseAddr, "advertise-addr", "",
		"Address or interface advertised to other hosts (default: that of the default route)")
	listenFlag(cmd, &req.ListenAddr)
	fs.StringVar(&req.DataPathAddr, "data-path-addr", "",
		"Address or interface for container traffic (default: --advertise-addr)")
	fs.IPNetSliceVar(&pools, "default-addr-pool", nil,
		"IPv4 or IPv6 address pools for overlay subnets (default 10.0.0.0/8 and a unique local range)")
	fs.Lookup("default-addr-pool").DefValue = "" // keep the help from showing an empty list
	fs.IntVar(&req.AddrPoolBits, "default-addr-pool-mask-length", 0,
		"Prefix length of subnets from --default-addr-pool (default 24; 64 for IPv6)")
	fs.Uint16Var(&req.DataPathPort, "data-path-port", 0, "UDP port for container traffic (default 4789)")
	fs.IntVar(&req.DataPathMTU, "data-path-mtu", 0, mtuUsage)
	encryptFlag(cmd, &req.Encrypt, encryptUsage+" (default: if the address is public); false allows plain text on public addresses")
	return cmd
}

// runInit creates the cluster and prints the complete join command.
func runInit(ctx context.Context, cl initClient, c *console.Console, req api.ClusterInitRequest) error {
	res, err := cl.Init(ctx, req)
	if err != nil {
		return err
	}

	out := c.Out
	fmt.Fprintf(out, "Cluster initialized: node %s (%s)%s.\n", res.NodeName, res.NodeID, advertised(ctx, cl, res.NodeID))
	writeNotice(out, res.Notice)
	fmt.Fprintln(out)
	writeJoin(out, "host", res.Token.Expires, cmp.Or(res.JoinCommand, res.Token.JoinCommand))
	fmt.Fprintln(out, "\nThat host becomes a manager. For a worker: minictl cluster token --role worker")
	c.Warn(res.Warnings)
	return nil
}

func listenFlag(cmd *cobra.Command, addr *string) {
	cmd.Flags().StringVar(addr, "listen-addr", "", "Address or interface to listen on (default: --advertise-addr, if an interface has it)")
}

// encryptFlag adds --encrypt. The choice stays nil without the flag, because only an explicit false allows plain text.
func encryptFlag(cmd *cobra.Command, choice **bool, usage string) {
	cmd.Flags().BoolFunc("encrypt", usage, func(text string) error {
		encrypt, err := strconv.ParseBool(text)
		*choice = &encrypt
		return err
	})
}

func writeNotice(out io.Writer, notice string) {
	if notice != "" {
		fmt.Fprintln(out, notice)
	}
}

// writeJoin prints the join command on a line of its own, for easy copying.
func writeJoin(out io.Writer, what string, expires time.Time, line string) {
	fmt.Fprintf(out, "To add a %s, run this there%s:\n\n    %s\n", what, within(expires, time.Now()), line)
}

// advertised describes the address that the daemon chose, which the init response lacks. It returns "" on error, since
// the cluster exists either way.
func advertised(ctx context.Context, cl initClient, id string) string {
	st, err := cl.Status(ctx)
	if err != nil {
		return ""
	}
	for _, n := range st.Nodes {
		if n.ID == id && n.Addr != "" {
			return " advertises " + n.Addr
		}
	}
	return ""
}

// within describes a token's remaining lifetime, as in " within 24 hours". It returns "" if the token never expires.
func within(expires, now time.Time) string {
	if expires.IsZero() {
		return ""
	}
	left := expires.Sub(now)
	hours, minutes := math.Round(left.Hours()), math.Round(left.Minutes())
	switch {
	case left <= 0:
		return " (the token has expired: minictl cluster token --rotate)"
	case minutes >= 90:
		return fmt.Sprintf(" within %.0f hours", hours)
	case minutes >= 2:
		return fmt.Sprintf(" within %.0f minutes", minutes)
	}
	return " within a minute"
}

// joinClient is what join needs of the daemon.
type joinClient interface {
	Join(ctx context.Context, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error)
}

func newJoinCommand(c *console.Console) *cobra.Command {
	var req api.ClusterJoinRequest
	cmd := &cobra.Command{
		Use:                   "join --token TOKEN [OPTIONS] HOST[:PORT]",
		Short:                 "Join this host to a cluster",
		Example:               "  minictl cluster join --token MCTL1-... 192.168.66.11",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			req.Remote = args[0]
			if req.Token == "" {
				return fmt.Errorf("--token is missing: run 'minictl cluster token' on a manager for the whole line")
			}
			return runJoin(ctx, cl, c, req)
		}),
	}

	fs := cmd.Flags()
	fs.StringVar(&req.Token, "token", "", "Token for entry into the cluster")
	fs.StringVar(&req.AdvertiseAddr, "advertise-addr", "",
		"Address or interface advertised to other hosts (default: that of the route to HOST, or the public one behind NAT)")
	fs.BoolVar(&req.DialOut, "dial-out", false,
		"Only connect outward, for a host that others cannot reach; needs an encrypted cluster")
	listenFlag(cmd, &req.ListenAddr)
	fs.StringVar(&req.DataPathAddr, "data-path-addr", "",
		"Address or interface for container traffic (default: --advertise-addr)")
	return cmd
}

// runJoin joins and prints the node count, which helps the user confirm that it is the right cluster.
func runJoin(ctx context.Context, cl joinClient, c *console.Console, req api.ClusterJoinRequest) error {
	res, err := cl.Join(ctx, req)
	if err != nil {
		return err
	}

	out, as := c.Out, "node"
	if res.NodeRole == api.RoleWorker {
		as = "worker"
	}
	fmt.Fprintf(out, "This host joined the cluster as %s %s (%s): %s.\n", as, res.NodeName, res.NodeID, plural.Count(res.Nodes, "node"))
	writeNotice(out, res.Notice)
	if len(res.Unreached) > 0 {
		fmt.Fprintf(out, "Warning: the containers of these hosts cannot be reached yet: %s. Is that UDP port open? minictl doctor says more.\n",
			strings.Join(res.Unreached, ", "))
	}
	c.Warn(res.Warnings)
	return nil
}

func newLeaveCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:                   "leave [OPTIONS]",
		Short:                 "Remove this host from its cluster",
		Example:               "  minictl cluster leave\n  minictl cluster leave --force",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			return runLeave(ctx, cl, c, force)
		}),
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false,
		"Leave even if the other hosts are unreachable, containers must stop, or services lose their data or their last host")
	return cmd
}

// leaveClient is what leave needs of the daemon.
type leaveClient interface {
	statusClient
	Leave(ctx context.Context, force bool) error
}

// slowLeave is how long cluster leave says nothing.
const slowLeave = 15 * time.Second

// runLeave leaves the cluster. It warns that --cluster-store rejoins at the next start, or that the other hosts may not
// have been notified.
func runLeave(ctx context.Context, cl leaveClient, c *console.Console, force bool) error {
	before, _ := cl.Status(ctx) // only for the hints below
	isSlow := time.AfterFunc(slowLeave, func() {
		fmt.Fprintln(c.Err, "Still leaving, even if you interrupt this command. "+
			"If DNS records or a load balancer lead here, that waits some minutes for the visitors to move.")
	})
	err := cl.Leave(ctx, force)
	isSlow.Stop()
	if err != nil {
		return err
	}

	if before.Standing != "" {
		fmt.Fprintf(c.Out, "This machine is a host of its own now, with a new key; %s is not affected.\n"+
			"To join the cluster it needs another name: change its host name or --node-name, and restart its daemon.\n", before.SelfName())
		return nil
	}

	fmt.Fprintln(c.Out, "This host left the cluster.")
	if before.Store != "" {
		fmt.Fprintf(c.Out, "A daemon started with --cluster-store %s joins it again.\n", before.Store)
	} else if name := isolatedName(before); force && name != "" {
		fmt.Fprintf(c.Out, "The other hosts may not know that: if they still list it, run \"minictl node rm %s\" on a manager.\n", name)
	}

	warnOfAbsentWorkers(c.Err, before)
	if len(before.Nodes) > 1 {
		xcopies.WarnOfDeparture(c.Err, before.Copies, before.SelfName())
	}
	return nil
}

// warnOfAbsentWorkers names the workers that have missed a manager's leaving. They believe only the managers that they know.
func warnOfAbsentWorkers(w io.Writer, st api.ClusterStatus) {
	var down []string
	for _, n := range st.Nodes {
		switch {
		case n.NodeRole != api.RoleWorker:
		case n.ID == st.Self:
			return
		case n.Status != "Ready":
			down = append(down, n.Name)
		}
	}

	if len(down) > 0 {
		fmt.Fprintf(w, "Warning: these workers are down: %s. One that knows none of the remaining managers cannot return by itself:\n"+
			"run minictl cluster rejoin --token TOKEN ADDRESS on it, with what minictl cluster token --role worker prints.\n", strings.Join(down, ", "))
	}
}

// isolatedName returns this host's name if it has peers but cannot notify them, because none is reachable or there is
// no leader. Otherwise it returns "".
func isolatedName(st api.ClusterStatus) string {
	self, others, heard := "", 0, 0
	for _, n := range st.Nodes {
		switch {
		case n.ID == st.Self:
			self = n.Name
		case n.Status == "Ready":
			heard++
			fallthrough
		default:
			others++
		}
	}

	if others == 0 || heard > 0 && st.Leader != "" {
		return ""
	}
	return self
}

// statusClient is what status needs of the daemon.
type statusClient interface {
	Status(ctx context.Context) (api.ClusterStatus, error)
}

func newStatusCommand(c *console.Console) *cobra.Command {
	var check, history bool
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:                   "status [OPTIONS]",
		Short:                 "Show the cluster's health and fault tolerance",
		Example:               "  minictl cluster status\n  minictl cluster status --format json",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			defer c.WarnOfOtherProtocol(ctx)
			if history {
				return runHistory(ctx, clusterapi.New(cl), c, o)
			}
			return runStatus(ctx, clusterapi.New(cl), c, o, check)
		}),
	}
	cmd.Flags().StringVarP(&o.Format, "format", "f", "", "Format output: 'json' or a Go template such as '{{.ClusterID}}'")
	cmd.Flags().BoolVar(&history, "history", false, "List the last week's problems and crashes, with their times")
	cmd.Flags().BoolVar(&check, "check", false, "Exit with status 1 if there is an error or a warning")
	cmd.MarkFlagsMutuallyExclusive("check", "history")
	o.AddNoTrunc(cmd.Flags())
	return cmd
}

func runStatus(ctx context.Context, cl statusClient, c *console.Console, o console.ListOptions, check bool) error {
	st, err := cl.Status(ctx)
	if err != nil {
		return err
	}
	if err := writeStatus(c, st, o); err != nil {
		return err
	}
	if check && hasProblem(st) {
		return console.Exit(1, nil)
	}
	return nil
}

// writeStatus prints the verdict and its findings, then the hosts, then what their failures would stop.
func writeStatus(c *console.Console, st api.ClusterStatus, o console.ListOptions) error {
	if o.Format != "" {
		return inspect.Print(c.Out, st, o.Format)
	}

	hosts := func() error {
		return c.Table(nodeRows(st), o.NoTrunc, "ID", "VERSION", "DATA PATH", "ENDPOINTS")
	}

	if st.Verdict == "" { // a witness makes none
		words := slices.Clone(st.Summary)
		for _, f := range st.Findings {
			words = append(words, f.String())
		}
		if len(words) > 0 {
			c.Say(strings.Join(words, "\n"))
			fmt.Fprintln(c.Out)
		}
		return hosts()
	}

	writeVerdict(c, st, time.Now())
	if err := hosts(); err != nil {
		return err
	}

	if err := jobs.Write(c, st.Jobs); err != nil {
		return err
	}

	fmt.Fprintln(c.Out)
	c.Say(strings.Join(slices.Concat(api.DescribeRisks(st.Risks, o.NoTrunc), st.Summary), "\n"))
	writeEdge(c, st)
	writeCopies(c, st.Copies, st.UncopiedPaths, time.Now())
	return nil
}
