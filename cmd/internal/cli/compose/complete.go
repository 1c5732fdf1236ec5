package compose

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// completionTimeout keeps a key press from hanging on a daemon that does not answer.
const completionTimeout = 2 * time.Second

// completeServices offers the short names of the files' services, or else those of the cluster's.
func (g *global) completeServices(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()

	name, files, err := g.identify(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	if files != nil {
		return offer(slices.Collect(maps.Keys(files.Model().AllServices())), args, prefix)
	}

	p, err := g.openNamed(ctx, name, nil)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return offer(namesOf(p.services), args, prefix)
}

// offer returns the names that begin with prefix and are not typed yet.
func offer(names, typed []string, prefix string) ([]string, cobra.ShellCompDirective) {
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, prefix) || slices.Contains(typed, n) })
	slices.Sort(names)
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}
