package deploy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/image"
)

// NewOutdatedCommand returns minictl stack outdated.
func NewOutdatedCommand(c *console.Console) *cobra.Command {
	var opts console.ListOptions
	cmd := &cobra.Command{
		Use:   "outdated [OPTIONS] [STACK...]",
		Short: "List the images and bases whose tags have moved in their registries",
		Example: `  minictl stack outdated
  minictl stack outdated shop --format json`,
		ValidArgsFunction:     complete.Stacks(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, stacks []string) error {
			logins, err := loginsFor(ctx, c, cl, stacks)
			if err != nil {
				return err
			}
			images, err := clusterapi.New(cl).OutdatedImages(ctx, api.OutdatedRequest{Stacks: stacks, Logins: logins})
			if err != nil {
				return err
			}
			if err := showOutdated(c, images, opts); err != nil {
				return err
			}
			return uncheckedError(images)
		}),
	}

	cmd.Flags().BoolVarP(&opts.Quiet, "quiet", "q", false, "Only display the names of the outdated stacks")
	cmd.Flags().StringVar(&opts.Format, "format", "", console.FormatHelp)
	cmd.Flags().BoolVar(&opts.NoTrunc, "no-trunc", false, "Do not truncate the output")
	return cmd
}

// loginsFor returns the user's credentials for the registries that some stacks use, or all if stacks is empty. A deploy stores none
// without --with-registry-auth.
func loginsFor(ctx context.Context, c *console.Console, cl *client.Client, stacks []string) (map[string]string, error) {
	services, err := cl.ServiceList(ctx, client.ServiceListOptions{Filters: client.Filters{}.Add("label", api.LabelStack)})
	if err != nil {
		return nil, err
	}

	var refs, seenStacks []string
	for _, service := range services.Items {
		stack := service.Spec.Labels[api.LabelStack]
		if len(stacks) > 0 && !slices.Contains(stacks, stack) {
			continue
		}
		refs = append(refs, imageOf(service.Spec))
		if slices.Contains(seenStacks, stack) {
			continue
		}

		seenStacks = append(seenStacks, stack)
		// Without the builds, a base's registry is asked without a login, and its denial is reported.
		builds, _ := clusterapi.New(cl).StackBuilds(ctx, stack)
		for _, build := range builds {
			refs = slices.Concat(refs, build.BaseRefs, build.RemoteBases)
		}
	}

	logins := map[string]string{}
	for _, ref := range refs {
		if registry := image.RegistryOf(ref); registry != "" && logins[registry] == "" {
			logins[registry], _ = command.RetrieveAuthTokenFromImage(c.Usable(), ref) // likewise
		}
	}
	return logins, nil
}

// outdatedRow is a row of stack outdated. Users' --format templates depend on the names of the fields.
type outdatedRow struct {
	formatter.HeaderContext `json:"-"`

	Stack, Service, Image, Running, Available, Note, Error string
}

func showOutdated(c *console.Console, images []api.OutdatedImage, opts console.ListOptions) error {
	moved := slices.DeleteFunc(slices.Clone(images), func(img api.OutdatedImage) bool { return img.Error != "" })
	onePerStack := slices.CompactFunc(moved, func(a, b api.OutdatedImage) bool { return a.Stack == b.Stack })
	switch {
	case opts.Quiet:
		for _, img := range onePerStack {
			fmt.Fprintln(c.Out, oneLine(img.Stack))
		}
		return nil
	case len(images) == 0 && isDefaultTable(opts):
		c.Say("All images are up to date.")
		return nil
	}

	header := &outdatedRow{}
	header.Header = formatter.SubHeaderContext{
		"Stack": "STACK", "Service": "SERVICE", "Image": "IMAGE",
		"Running": "RUNNING", "Available": "AVAILABLE", "Note": "NOTE", "Error": "ERROR",
	}
	toRow := func(img api.OutdatedImage) *outdatedRow {
		return newOutdatedRow(img, isDefaultTable(opts) && !opts.NoTrunc)
	}
	err := c.List(opts, "", func(out io.Writer, format string) error {
		if format == formatter.TableFormatKey {
			format = "table {{.Stack}}\t{{.Service}}\t{{.Image}}\t{{.Running}}\t{{.Available}}\t{{.Note}}"
		}
		return console.WriteRows(formatter.Context{Output: out, Format: formatter.Format(format)}, header, images, toRow)
	}, "RUNNING")
	if err != nil || len(onePerStack) == 0 || !isDefaultTable(opts) {
		return err
	}

	fmt.Fprintln(c.Out, "\nTo update, run in each project's folder:")
	for _, img := range onePerStack {
		if img.HasReleases {
			fmt.Fprintf(c.Out, "    minictl deploy -p %s --pull always\n", oneLine(img.Stack))
		} else {
			fmt.Fprintf(c.Out, "    minictl stack deploy -c FILE %s\n", oneLine(img.Stack))
		}
	}
	return nil
}

func newOutdatedRow(img api.OutdatedImage, truncate bool) *outdatedRow {
	show := func(d digest.Digest) string {
		if truncate {
			return formatter.TruncateID(d.String())
		}
		return d.String()
	}

	var notes []string
	if img.IsBase {
		notes = append(notes, "base")
	}
	if img.Error != "" {
		notes = append(notes, "not checked")
	}
	return &outdatedRow{
		Stack: oneLine(img.Stack), Service: img.Service, Image: img.Tag, Running: show(img.Running), Available: show(img.Available),
		Note: strings.Join(notes, ", "), Error: oneLine(img.Error),
	}
}

// uncheckedError says why images could not be checked, or returns nil if all were.
func uncheckedError(images []api.OutdatedImage) error {
	var reasons []string
	for _, img := range images {
		if reason := "    " + img.Tag + ": " + oneLine(img.Error); img.Error != "" && !slices.Contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return errors.New("some images could not be checked:\n" + strings.Join(reasons, "\n"))
}
