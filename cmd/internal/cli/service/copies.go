package service

import (
	"context"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/stackfile"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// planCopies returns what stack deploy does to the schedules of copies, which docker's command knows nothing of.
func (s *dockerCLI) planCopies(ctx context.Context, name string, files *stackfile.Stack) ([]xcopies.Change, error) {
	wishes, err := files.Copies(name)
	if err != nil {
		return nil, err
	}

	var nodes client.NodeListResult
	if len(wishes) > 0 {
		if nodes, err = s.Client().NodeList(ctx, client.NodeListOptions{}); err != nil {
			return nil, err
		}
	}
	return xcopies.Plan(ctx, clusterapi.New(s.Client()), name, wishes, nodes.Items)
}

// setExclusions adds the mounts with x-copies: false in a stack's files to a service's label.
func (s *dockerCLI) setExclusions(spec *swarm.ServiceSpec) {
	for _, target := range s.excluded[spec.Name] {
		// Each service of a stack has labels.
		if !api.IsExcludedFromBackups(spec.Labels, target) {
			spec.Labels[api.LabelBackupExclude] = strings.TrimPrefix(spec.Labels[api.LabelBackupExclude]+","+target, ",")
		}
	}
}

// endCopies ends the schedules of stacks that have been removed.
func (s *dockerCLI) endCopies(ctx context.Context, stacks []string) error {
	for _, name := range stacks {
		changes, err := xcopies.Plan(ctx, clusterapi.New(s.Client()), name, nil, nil)
		if err == nil {
			err = s.changeCopies(ctx, changes)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *dockerCLI) changeCopies(ctx context.Context, changes []xcopies.Change) error {
	for _, c := range changes {
		switch {
		case c.Ends():
			fmt.Fprintln(s.c.Out, "Removing", c)
		case c.Replaces:
			fmt.Fprintln(s.c.Out, "Updating", c)
		default:
			fmt.Fprintln(s.c.Out, "Creating", c)
		}

		if err := c.Apply(ctx, clusterapi.New(s.Client())); err != nil {
			return err
		}
	}
	return nil
}
