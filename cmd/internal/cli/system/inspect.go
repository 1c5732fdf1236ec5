package system

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/container"
	"github.com/minictl/minictl/cmd/internal/cli/image"
	"github.com/minictl/minictl/cmd/internal/cli/inspect"
	"github.com/minictl/minictl/cmd/internal/cli/network"
	"github.com/minictl/minictl/cmd/internal/cli/node"
	"github.com/minictl/minictl/cmd/internal/cli/volume"
)

// kind is an object type and the way to find its objects.
type kind struct {
	name string
	find inspect.Finder
}

func newInspectCommand(c *console.Console) *cobra.Command {
	var (
		format, only string
		size         bool
	)

	cmd := &cobra.Command{
		Use:                   "inspect [OPTIONS] NAME|ID [NAME|ID...]",
		Short:                 "Return low-level information on containers, images, services and other objects",
		Example:               "  minictl inspect bbox1\n  minictl inspect --type network -f '{{.Scope}}' ov_net1",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.Containers(c, true),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, refs []string) error {
			cl, err := c.Client()
			if err != nil {
				return err
			}
			kinds, err := choose(kinds(cmd.Context(), c, cl, size), only, cmd.Flags().Changed("type"))
			if err != nil {
				return err
			}
			return inspect.Write(c, refs, format, first(kinds, only != ""))
		},
	}

	fs := cmd.Flags()
	fs.StringVarP(&format, "format", "f", "", inspect.FormatHelp("{{.Id}}"))
	fs.StringVar(&only, "type", "", "Only inspect objects of the given type")
	fs.BoolVarP(&size, "size", "s", false, "Display total file sizes if the type is container")
	_ = cmd.RegisterFlagCompletionFunc("type", cobra.FixedCompletions(
		[]string{"config", "container", "image", "network", "node", "secret", "service", "task", "volume"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// kinds returns the object types in lookup order. As in docker, a container's name wins over an image's.
func kinds(ctx context.Context, c *console.Console, cl *client.Client, size bool) []kind {
	return append([]kind{
		{"container", container.Finder(ctx, c, cl, size)},
		{"image", inspect.Concurrently(image.Getter(ctx, cl, nil))},
		{"network", inspect.Concurrently(network.Getter(ctx, cl, false))},
		{"volume", inspect.Concurrently(volume.Getter(ctx, cl))},
		{"node", inspect.Concurrently(node.Getter(ctx, cl, clusterapi.New(cl)))},
	}, swarmKinds(ctx, cl)...)
}

// choose keeps the kind that --type names, or all.
func choose(all []kind, only string, given bool) ([]kind, error) {
	if !given {
		return all, nil
	}
	var names []string
	for _, k := range all {
		names = append(names, k.name)
	}
	i := slices.Index(names, only)
	if i < 0 {
		return nil, fmt.Errorf("unknown type: %q: must be one of \"%s\"", only, strings.Join(names, `", "`))
	}
	return all[i : i+1], nil
}

// first tries the kinds in turn. Unless exact is set, it skips those that the daemon cannot serve, such as nodes
// outside a cluster.
func first(kinds []kind, exact bool) inspect.Finder {
	get := func(ref string) (any, []byte, error) {
		for _, k := range kinds {
			v, raw, err := k.find.Get(ref)
			if err == nil || exact || !k.skippable(err) {
				return v, raw, err
			}
		}
		return nil, nil, fmt.Errorf("error: no such object: %s", ref)
	}
	// A later kind counts only once the first has surely missed, which only its Get can tell.
	return inspect.Finder{Get: get, Concurrent: kinds[0].find.Concurrent}
}

// skippable reports whether err means that the lookup should go on to the next kind.
func (k kind) skippable(err error) bool {
	// A name such as MyNet can be no image's. For the other kinds, an invalid argument is a prefix that several IDs have.
	isNoImageName := k.name == "image" && errdefs.IsInvalidArgument(err)
	return errdefs.IsNotFound(err) || errdefs.IsNotImplemented(err) || errdefs.IsUnavailable(err) || isNoImageName
}
