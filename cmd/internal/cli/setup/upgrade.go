package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/closingports"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
)

func newUpgradeCommand(c *console.Console) *cobra.Command {
	var o fleetOptions
	var without []string
	var encrypt bool
	var openFirewall closingports.Choice
	cmd := &cobra.Command{
		Use:   "upgrade [OPTIONS] [NODE...]",
		Short: "Upgrade every host to this client's version, over ssh",
		Long: `Upgrade every host, or the named hosts, to this client's version. Containers
keep running.

The command checks all hosts over ssh, prints what will change, and backs up the
cluster's state. A release with another protocol is installed and tried on every
host, and then all daemons restart together. If no healthy cluster forms, all go
back by themselves. With named hosts, such a release is only installed and
tried, unless they have missed their cluster's switch.

A release with the cluster's protocol goes to one host at a time, the leader
last. If a host does not become healthy, the command stops and prints how to
roll that host back. Repeat the command to continue.`,
		Example: `  minictl cluster upgrade
  minictl cluster upgrade --from bin/release host3
  minictl cluster upgrade --without host2
  minictl cluster upgrade --ssh home=ssh://admin@192.168.1.11`,
		ValidArgsFunction:     complete.Nodes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, names []string) error {
			if err := errors.Join(refuseNode(c, "cluster upgrade"), c.CheckTarget(), o.check()); err != nil {
				return err
			}

			u := &upgrade{fleet: newFleet(c, o, cl), without: without, allowPlainText: !encrypt, openFirewall: &openFirewall, sent: map[string]string{}}
			defer u.logOut()
			defer u.discardSent(ctx)
			return u.run(ctx, names)
		}),
	}

	o.addFlags(cmd)
	o.addFleetFlags(cmd, 5*time.Minute)
	cmd.Flags().StringSliceVar(&without, "without", nil, "Leave out this `node`, which is down")
	_ = cmd.RegisterFlagCompletionFunc("without", complete.NodeFlag(c))
	cmd.Flags().BoolVar(&encrypt, "encrypt", true, "Encrypt a cluster that has public addresses; false allows plain text there")
	openFirewall.AddFlag(cmd.Flags())
	return cmd
}

// upgrade is one run of cluster upgrade.
type upgrade struct {
	*fleet
	src     *source.Source
	without []string          // the names of the hosts that are left out
	sent    map[string]string // the checksum of the file that a host has been sent, by node ID
	backup  string            // where it is, if one was taken

	allowPlainText bool
	openFirewall   *closingports.Choice
	opensPorts     bool // the user's answer
}

func (u *upgrade) run(ctx context.Context, names []string) (err error) {
	if u.src, err = u.o.source(ctx, u.c); err != nil {
		return err
	}

	st, err := u.cluster.Status(ctx)
	if err != nil {
		return err
	}

	if isOnOnlyHost := !plan.Clustered(&st) && strings.HasPrefix(u.c.Host(), "unix://"); isOnOnlyHost && len(u.o.logins) == 0 {
		if plan.Self(st).Version == u.src.Version {
			return u.conclude(ctx)
		}
		return fmt.Errorf("cluster upgrade works over ssh, and this is the only host: install minictl %s here, "+
			"and run `sudo minictl daemon switch`", u.src.Version)
	}

	todo, err := u.makePlan(ctx, st, names)
	if err != nil {
		return fmt.Errorf("cannot upgrade: %w", err)
	}
	mode, err := plan.ChooseMode(st, todo, u.without)
	if err != nil {
		return fmt.Errorf("cannot upgrade: %w", err)
	}

	if len(todo) == 0 {
		return u.conclude(ctx)
	}
	if yes, err := u.confirm(ctx, st, todo, mode); !yes {
		return err
	}
	if mode == plan.PrepareOnly {
		return u.prepareOnly(ctx, todo)
	}

	keeper := u.keeper(st, todo)
	if err := u.backUp(ctx, keeper); err != nil {
		return fmt.Errorf("no host was changed, because the backup failed: %w", err)
	}

	if mode == plan.AllAtOnce {
		err = u.switchAll(ctx, todo)
	} else {
		err = u.goHostByHost(ctx, todo)
	}
	if err != nil {
		return err
	}

	if keeper != nil { // only now, or repetitions would push out the backup from before the upgrade
		_ = keeper.do(ctx, "prune", api.UpgradeBackupDir) // one too many does no harm
	}
	return u.conclude(ctx)
}

// makePlan visits the hosts, gets all files and tries the release where its protocol may be new, before any host is changed.
func (u *upgrade) makePlan(ctx context.Context, st api.ClusterStatus, names []string) ([]plan.Step, error) {
	names, err := plan.Select(st, names, u.without)
	if err != nil {
		return nil, err
	}
	members, no, err := u.visitAll(ctx, st, names, "or leave it out with --without %[1]s")
	if err != nil {
		return nil, err
	}

	todo, err := plan.Upgrade(st, members, u.src)
	more, _ := errors.AsType[plan.Refusal](err)
	no = append(no, more...)
	for _, m := range members {
		if err := u.checkNoSwitch(ctx, m); err != nil {
			no = append(no, fmt.Sprintf("%s: %v", m.Node.Name, err))
		}
	}
	if len(no) > 0 {
		return nil, no
	}

	for _, s := range todo {
		if s.Install == nil {
			continue
		}
		if _, err := u.src.Fetch(ctx, s.Install.File); err != nil {
			return nil, err
		}
	}
	return todo, u.tryAll(ctx, todo)
}

// tryAll fills in the steps' trials. It skips the hosts whose daemons have the release's protocol already.
func (u *upgrade) tryAll(ctx context.Context, todo []plan.Step) (err error) {
	var releaseProtocol int // unknown for another version than the client's, until its program has run
	if u.src.Version == u.c.Version {
		releaseProtocol = protocol.Number
	}

	for i, s := range todo {
		if status := s.Host.Status; releaseProtocol != 0 && status != nil && status.Protocol == releaseProtocol {
			continue
		}
		if todo[i].Trial, err = u.try(ctx, s); err != nil {
			return fmt.Errorf("no host was changed, because the trial failed on %s: %w", s.Node.Name, err)
		}
		releaseProtocol = todo[i].Trial.Protocol
	}
	return nil
}

// send transfers the file of a step's installation, unless the host has it.
func (u *upgrade) send(ctx context.Context, s plan.Step) error {
	if s.Install == nil || u.sent[s.Node.ID] != "" {
		return nil
	}

	sum, err := u.hosts[s.Node.ID].send(ctx, u.c, u.src, *s.Install)
	if err == nil {
		u.sent[s.Node.ID] = sum
	}
	return err
}

// discardSent removes the files that were sent and not installed, as after a dry run.
func (u *upgrade) discardSent(ctx context.Context) {
	for id := range u.sent {
		_ = u.hosts[id].do(ctx, "discard") // the next upgrade overwrites the file
	}
}

func (u *upgrade) confirm(ctx context.Context, st api.ClusterStatus, todo []plan.Step, mode plan.Mode) (bool, error) {
	var lines, warnings []string
	switch keeper := u.keeper(st, todo); {
	case mode == plan.PrepareOnly:
	case st.Store != "":
		warnings = append(warnings, fmt.Sprintf("no backup is taken: the cluster's state is in %s, which has its own tools for that", st.Store))
	case keeper != nil:
		lines = append(lines, fmt.Sprintf("back up the cluster to %s on %s", api.UpgradeBackupDir, plan.Self(*keeper.Status).Name))
	case plan.Clustered(&st):
		warnings = append(warnings, "no backup is taken, since none of these hosts is a manager that is up")
	}

	for _, s := range todo {
		lines = append(lines, s.Describe(u.src))
	}
	switch mode {
	case plan.AllAtOnce:
		lines = append(lines, "restart all daemons together. If no healthy cluster forms, all go back; if one does, only a backup leads back")
	case plan.PrepareOnly:
		lines = append(lines, "switch no host yet: this only prepares them, since all must switch together")
	case plan.HostByHost:
	}
	printList(u.c, fmt.Sprintf("Plan for minictl %s, from %s:", u.src.Version, u.src.Name), lines)

	changes := plan.Changes(todo)
	if len(changes) > 0 {
		printList(u.c, "What the switch will change:", changes)
	}
	closingports.Show(u.c, closingPorts(todo))
	if !u.o.dryRun && mode != plan.PrepareOnly {
		var err error
		if u.opensPorts, err = u.openFirewall.Ask(ctx, u.c, closingPorts(todo)); err != nil {
			return false, err
		}
	}
	if isUnanswered := !u.o.yes && !u.o.dryRun && !u.c.In.IsTerminal(); isUnanswered && len(changes) > 0 && mode != plan.PrepareOnly {
		return false, errors.New("nothing was changed: add --yes to accept these changes without a terminal")
	}
	return u.o.askToGoOn(ctx, u.c, warnings)
}

func (u *upgrade) check(ctx context.Context, h *host, id string, before api.ClusterStatus) error {
	own, seen, err := u.statuses(ctx, h)
	if err != nil {
		return err
	}

	if why := plan.Unwell(id, u.src.Version, before, own, seen); why != "" {
		return errors.New(why)
	}
	return nil
}

// backupNote returns a line to append to an error, if a backup was taken.
func (u *upgrade) backupNote() string {
	if u.backup == "" {
		return ""
	}
	return "\nThe backup is " + u.backup + "."
}

// conclude says what the cluster runs now.
func (u *upgrade) conclude(ctx context.Context) error {
	st, err := u.cluster.Status(ctx)
	if err != nil {
		return err
	}

	var others []string
	for _, n := range st.Nodes {
		if n.Version != u.src.Version {
			others = append(others, fmt.Sprintf("%s runs %s", n.Name, cmp.Or(n.Version, "an unknown version")))
		}
	}

	switch {
	case len(others) > 0:
		say(u.c, "Not all hosts run %s yet: %s.", u.src.Version, strings.Join(others, ", "))
	case len(st.Nodes) == 1:
		say(u.c, "The only host runs %s.", u.src.Version)
	default:
		say(u.c, "All %d hosts run %s.", len(st.Nodes), u.src.Version)
	}

	if u.src.Version != u.c.Version {
		say(u.c, "This client is version %s: replace it too.", u.c.Version)
	}
	return nil
}
