package compose

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// listed is a row of ls. ConfigFiles is the folder that the project was last deployed from.
type listed struct{ Name, Status, ConfigFiles string }

func (g *global) newListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "ls [OPTIONS]",
		Short:             "List the cluster's projects",
		Example:           "  minictl compose ls -a",
		Args:              console.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	fs := cmd.Flags()
	all := fs.BoolP("all", "a", false, "Also show the projects that have stopped")
	filters := fs.StringArray("filter", nil, "Filter by a property: name=PATTERN")
	format := fs.String("format", "table", tableOrJSONHelp)
	quiet := fs.BoolP("quiet", "q", false, "Only display the projects' names")

	cmd.RunE = g.c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
		matches, err := nameFilter(*filters)
		if err != nil {
			return err
		}
		if others := composeProjects(ctx, cl); len(others) > 0 {
			fmt.Fprintf(g.c.Err, "docker compose runs %s on this host, outside the cluster: see docker compose ls\n", strings.Join(others, ", "))
		}

		rows, err := listProjects(ctx, &project{global: g, cl: cl, cluster: clusterapi.NewPoller(cl)}, *all)
		if err != nil {
			return err
		}
		rows = slices.DeleteFunc(rows, func(r listed) bool { return !matches.MatchString(r.Name) })

		if !*quiet {
			return writeList(g.c.Out, *format, rows, func(r listed) []string { return []string{r.Name, r.Status, r.ConfigFiles} },
				"NAME", "STATUS", "CONFIG FILES")
		}
		for _, r := range rows {
			fmt.Fprintln(g.c.Out, r.Name)
		}
		return nil
	})
	return cmd
}

// nameFilter returns an expression that matches what one of the filters does, or all without any.
func nameFilter(filters []string) (*regexp.Regexp, error) {
	var patterns []string
	for _, f := range filters {
		pattern, ok := strings.CutPrefix(f, "name=")
		if !ok {
			return nil, fmt.Errorf("invalid --filter %q: use name=PATTERN", f)
		}
		patterns = append(patterns, pattern)
	}
	return regexp.Compile(strings.Join(patterns, "|"))
}

// listProjects returns the stacks, by name. p is the whole cluster.
func listProjects(ctx context.Context, p *project, all bool) (rows []listed, err error) {
	if err := p.refresh(ctx); err != nil {
		return nil, err
	}
	p.services = slices.DeleteFunc(p.services, func(s service) bool { return s.Service.Spec.Labels[api.LabelStack] == "" })
	replicas, err := p.replicas(ctx, p.services)
	if err != nil {
		return nil, err
	}
	stacks, err := p.cluster.Stacks(ctx)
	if err != nil {
		return nil, err
	}

	states := map[string]map[container.ContainerState]int{}
	for _, s := range p.services {
		states[s.Service.Spec.Labels[api.LabelStack]] = map[container.ContainerState]int{}
	}
	for _, r := range replicas {
		if all || !api.TaskEnded(r.task) {
			states[r.service.Service.Spec.Labels[api.LabelStack]][r.state()]++
		}
	}

	for _, name := range slices.Sorted(maps.Keys(states)) {
		var counts []string
		for _, state := range slices.Sorted(maps.Keys(states[name])) {
			counts = append(counts, fmt.Sprintf("%s(%d)", state, states[name][state]))
		}

		row := listed{name, strings.Join(counts, ", "), "N/A"}
		if i := slices.IndexFunc(stacks, func(s api.Stack) bool { return s.Name == name && s.Source != "" }); i >= 0 {
			row.ConfigFiles = stacks[i].Source
		}
		if all || len(counts) > 0 {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// labelConfigHash is on the containers that docker compose has made, and on no replica.
const labelConfigHash = "com.docker.compose.config-hash"

// composeProjects returns the projects that docker compose has containers of on the daemon's host, as far as that answers.
func composeProjects(ctx context.Context, cl *client.Client) (names []string) {
	list, _ := cl.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", labelConfigHash)})
	for _, c := range list.Items {
		if c.Labels[api.LabelServiceID] == "" {
			names = append(names, c.Labels[api.LabelComposeProject])
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}
