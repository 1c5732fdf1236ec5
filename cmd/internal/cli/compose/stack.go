package compose

import (
	"context"
	"slices"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// NewStackLogsCommand returns minictl stack logs.
func NewStackLogsCommand(c *console.Console) *cobra.Command {
	g := &global{c: c, ansi: "auto"}
	cmd := &cobra.Command{
		Use:                   "logs [OPTIONS] STACK [SERVICE...]",
		Short:                 "Show the output of a stack's replicas on all hosts",
		Example:               "  minictl stack logs -f shop",
		Args:                  console.AtLeast(1),
		DisableFlagsInUseLine: true,
		ValidArgsFunction: complete.Then(complete.Stacks(c),
			func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
				g.files.Name = args[0]
				return g.completeServices(cmd, args[1:], prefix)
			}),
	}

	o := addLogsFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p, err := g.openNamed(cmd.Context(), args[0], nil)
		if err != nil {
			return err
		}
		if err := p.checkDeployed(); err != nil {
			return err
		}
		return p.logs(cmd.Context(), args[1:], *o)
	}
	return cmd
}

// ExtendStackRemove gives stack rm the flag -v, with which it is compose down -v. It also checks all stacks' protection and users before
// docker's command begins, which would go on after a refusal.
func ExtendStackRemove(c *console.Console, rm *cobra.Command) {
	var o downOptions
	rm.Flags().BoolVarP(&o.volumes, "volumes", "v", false, "Wait until the stack is removed, then remove its volumes on all hosts")
	o.addDataFlags(rm.Flags())
	plain := rm.RunE

	removePlainly := func(ctx context.Context, cmd *cobra.Command, names []string) error {
		if err := endDeploys(ctx, c, names); err != nil {
			return err
		}
		cmd.SetContext(ctx)
		if cmd.Flags().Changed("detach") {
			return plain(cmd, names)
		}
		return removeAndWait(ctx, c, names, func() error { return plain(cmd, names) })
	}

	rm.RunE = func(cmd *cobra.Command, names []string) error {
		ctx, shared, err := confirmStackRemoval(cmd.Context(), c, names, o.volumes)
		if err != nil {
			return err
		}

		// The stacks with users come last, and never go through docker's command, which fails at a network that is still in use.
		unshared := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(shared, name) })
		if !o.volumes && len(unshared) > 0 {
			if err := removePlainly(ctx, cmd, unshared); err != nil {
				return err
			}
			unshared = nil
		}
		for _, name := range slices.Concat(unshared, shared) {
			p, err := (&global{c: c}).openNamed(ctx, name, nil)
			if err == nil {
				err = p.down(ctx, nil, o)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// ConfirmDown has the user confirm all that Down will need for some stacks, before the first of them is removed.
func ConfirmDown(ctx context.Context, c *console.Console, names []string) (context.Context, error) {
	const withVolumes = false
	ctx, _, err := confirmStackRemoval(ctx, c, names, withVolumes)
	return ctx, err
}

// confirmStackRemoval has the user confirm the removal of stacks that are protected or used by others. shared are those that have users.
// withVolumes leaves the question for a protected stack to compose down, which lists the volumes.
func confirmStackRemoval(
	ctx context.Context, c *console.Console, names []string, withVolumes bool,
) (_ context.Context, shared []string, _ error) {
	cl, err := c.Client()
	if err != nil {
		return ctx, nil, err
	}
	cluster := clusterapi.New(cl)

	// After an error, docker's command says what is wrong, and the daemon still refuses each service.
	var needed, reasons, goingUsers []string
	for _, name := range names {
		users, _ := cluster.StackUsers(ctx, name)
		if len(users) > 0 {
			shared = append(shared, name)
		}
		var staying api.StackUsers
		for _, user := range users {
			if slices.Contains(names, user.Name) {
				goingUsers = append(goingUsers, user.Name)
			} else {
				staying = append(staying, user)
			}
		}
		losing, losses := staying.OfRemoved(staying.Used())
		needed = xslices.AppendUnique(needed, losing)
		reasons = append(reasons, losses...)
	}

	for _, name := range names {
		switch stack, err := cluster.Stack(ctx, name); {
		case stack.Policy.Protected && !withVolumes:
			needed = append(needed, name)
			reasons = append(reasons, api.Protected(name, "the stack would be removed"))
		case err == nil && !stack.Policy.Protected && slices.Contains(goingUsers, name):
			// A user that is removed too has been named already. The same confirmation would lift a protection.
			ctx = requester.Confirming(ctx, name)
		}
	}

	ctx, err = c.ConfirmStacks(ctx, needed, reasons)
	return ctx, shared, err
}

// endDeploys ends the stacks' deploys that are under way. Otherwise the removal of each service would wait for them.
func endDeploys(ctx context.Context, c *console.Console, names []string) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}
	cluster := clusterapi.New(cl)
	for _, name := range names {
		if stack, _ := cluster.Stack(ctx, name); stack.HasActiveRollout() {
			const forgetSite = false
			if err := cluster.StackRemove(ctx, name, forgetSite); err != nil {
				return err
			}
		}
	}
	return nil
}

// NewServiceRestartCommand returns minictl service restart.
func NewServiceRestartCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:                   "restart SERVICE...",
		Short:                 "Replace a service's replicas one by one, with the same image",
		Example:               "  minictl service restart shop_web",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.Services(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, refs []string) error {
			return c.EachError(refs, "restart services", func(ref string) error { return restartService(ctx, c, cl, ref) })
		}),
	}
}

func restartService(ctx context.Context, c *console.Console, cl *client.Client, ref string) error {
	found, err := cl.ServiceInspect(ctx, ref, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}

	stack := found.Service.Spec.Labels[api.LabelStack]
	p := &project{global: &global{c: c, progress: "quiet"}, name: stack, cl: cl, cluster: clusterapi.NewPoller(cl)}
	if err := p.refresh(ctx); err != nil {
		return err
	}
	named, err := p.named([]string{found.Service.Spec.Name})
	if err != nil {
		return err
	}
	if err := checkNotScheduled(named); err != nil {
		return err
	}
	renew := newOperation(api.VerbRenew, named, nil)
	renew.Named = renew.Services
	return renew.run(ctx, p)
}
