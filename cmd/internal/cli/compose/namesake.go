package compose

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// guardedVerb is verb for one that changes the stack. From the files of another project of the same name, it needs --confirm.
func (g *global) guardedVerb(cmd *cobra.Command, do func(ctx context.Context, p *project, args []string) error) *cobra.Command {
	return g.verb(cmd, guarded(cmd, do))
}

// guarded gives a verb the flag --confirm, and returns its action with the check before it.
func guarded(cmd *cobra.Command, do func(context.Context, *project, []string) error) func(context.Context, *project, []string) error {
	requester.AddConfirmFlag(cmd)
	return func(ctx context.Context, p *project, args []string) error {
		ctx, err := p.confirmOtherProject(ctx)
		if err != nil {
			return err
		}
		return do(ctx, p, args)
	}
}

// confirmOtherProject returns the context that carries the user's confirmation, if the files are not the stack's.
func (p *project) confirmOtherProject(ctx context.Context) (context.Context, error) {
	if p.model == nil {
		return ctx, nil
	}
	stack, err := p.early.stack.or(func() (api.Stack, error) { return p.cluster.Stack(ctx, p.name) })
	if err != nil || !deploy.IsCertainlyOtherProject(ctx, p.model, stack.StackSite) {
		return ctx, err
	}

	reasons := []string{fmt.Sprintf("%s is the project in %s, and these files are another's: "+
		"to act on that stack, write minictl compose -p %[1]s, without -f", p.name, stack.Source)}
	if p.dryRun {
		p.c.Warn(reasons)
		return ctx, nil
	}
	return p.c.ConfirmStacks(ctx, []string{p.name}, reasons)
}
