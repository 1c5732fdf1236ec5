package image

import (
	"context"
	"fmt"
	"io"

	"github.com/containerd/platforms"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

type pushOptions struct {
	all, quiet bool
	platform   string
}

func newPushCommand(c *console.Console) *cobra.Command {
	var o pushOptions
	cmd := &cobra.Command{
		Use:                   "push [OPTIONS] NAME[:TAG]",
		Short:                 "Upload an image to a registry",
		Example:               "  minictl push registry.example:5000/team/site:1",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.First(1, complete.Images(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			return runPush(ctx, cl, c, args[0], o)
		}),
	}

	fs := cmd.Flags()
	fs.BoolVarP(&o.all, "all-tags", "a", false, "Push all tags of an image to the repository")
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "Suppress verbose output")
	fs.StringVar(&o.platform, "platform", "", "Push a platform-specific manifest as a single-platform image to the registry")
	return cmd
}

// Pusher is what push needs of the daemon.
type Pusher interface {
	ImagePush(ctx context.Context, ref string, o client.ImagePushOptions) (client.ImagePushResponse, error)
}

func runPush(ctx context.Context, cl Pusher, c *console.Console, name string, o pushOptions) error {
	ref, err := tagged(name, o.all, o.quiet, c.Out)
	if err != nil {
		return err
	}

	po := client.ImagePushOptions{All: o.all}
	if o.platform != "" {
		p, err := platforms.Parse(o.platform)
		if err != nil {
			return err
		}
		po.Platform = &p
	}

	if !o.quiet {
		return Push(ctx, cl, c, ref.String(), po, c.Out)
	}
	if err := Push(ctx, cl, c, ref.String(), po, io.Discard); err != nil {
		return err
	}

	fmt.Fprintln(c.Out, ref.String())
	return nil
}

// Push uploads ref, a full name, with the credentials that docker's configuration file has for its registry. Progress goes to out.
func Push(ctx context.Context, cl Pusher, c *console.Console, ref string, o client.ImagePushOptions, out io.Writer) (err error) {
	if o.RegistryAuth, err = credentials(c, ref); err != nil {
		return err
	}

	resp, err := cl.ImagePush(ctx, ref, o)
	if err != nil {
		return err
	}
	defer resp.Close()

	return show(resp, out)
}
