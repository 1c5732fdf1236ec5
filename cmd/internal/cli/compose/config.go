package compose

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

type configOptions struct {
	format, output                                             string
	quiet, noInterpolate, variables, stored                    bool
	services, volumes, networks, profiles, images, environment bool
}

func (g *global) newConfigCommand() *cobra.Command {
	var o configOptions
	cmd := &cobra.Command{
		Use:     "config [OPTIONS] [SERVICE...]",
		Aliases: []string{"convert"},
		Short:   "Print the compose files, merged and with their variables filled in",
		Long: `Print the compose files, merged and with their variables filled in. This needs
no daemon. To see what a deploy would change, run minictl deploy --dry-run.`,
		Example:           "  minictl compose config\n  minictl compose config --services",
		ValidArgsFunction: g.completeServices,
		RunE: func(cmd *cobra.Command, names []string) error {
			text, err := g.config(cmd.Context(), names, o)
			switch {
			case err != nil || o.quiet:
				return err
			case o.output != "":
				return writeFile(o.output, text)
			}

			_, err = g.c.Out.Write(text)
			return err
		},
	}

	fs := cmd.Flags()
	fs.StringVar(&o.format, "format", "", `Format the output ("yaml", "json")`)
	fs.StringVarP(&o.output, "output", "o", "", "Write to a file, instead of STDOUT")
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "Only check the files, and print nothing")
	fs.BoolVar(&o.noInterpolate, "no-interpolate", false, "Leave the variables as they are written")
	fs.BoolVar(&o.variables, "variables", false, "List the files' variables and their defaults")
	fs.BoolVar(&o.environment, "environment", false, "Print the environment used to fill in variables")
	fs.BoolVar(&o.stored, "stored", false, "Also fill in the variables that the cluster stores, which needs a daemon")
	fs.BoolVar(&o.services, "services", false, "List the services' names")
	fs.BoolVar(&o.volumes, "volumes", false, "List the volumes' names")
	fs.BoolVar(&o.networks, "networks", false, "List the networks' names")
	fs.BoolVar(&o.profiles, "profiles", false, "List the profiles' names")
	fs.BoolVar(&o.images, "images", false, "List the images' names")

	fs.String("hash", "", "")
	refuseFlag(cmd, "hash", "a deploy compares the settings themselves: see minictl compose up --dry-run")
	refuseSwitches(cmd, "a deploy pins each image to its digest: see minictl compose ps --no-trunc",
		"resolve-image-digests", "lock-image-digests")
	refuseSwitches(cmd, "use --no-interpolate for the files as they are written",
		"no-consistency", "no-env-resolution", "no-normalize", "no-path-resolution")
	refuseSwitches(cmd, "nor is the key models: run the model as a service", "models")
	return cmd
}

func writeFile(name string, text []byte) error {
	f, err := console.CreateFile(name, 0o600) // it has the values of .env
	if err != nil {
		return err
	}
	defer f.Discard()

	if _, err := f.Write(text); err != nil {
		return err
	}
	return f.Commit()
}

func (g *global) config(ctx context.Context, names []string, o configOptions) ([]byte, error) {
	files := g.files
	files.Proxy, files.Services = nil, names
	if o.variables || o.noInterpolate && o.list(&types.Project{}) == nil {
		tree, err := composefile.Written(ctx, files)
		if err != nil {
			return nil, err
		}
		if o.variables {
			return variablesOf(tree, o.format)
		}
		return marshal(tree, o.format)
	}

	files.AsWritten = true
	files.Stored = nil
	if o.stored {
		cl, err := g.c.Client()
		if err != nil {
			return nil, err
		}
		files.Stored = func(name string) (api.StackVariables, error) {
			return clusterapi.New(cl).StackVariables(ctx, name, true)
		}
	}
	loaded, err := composefile.Load(ctx, files)
	if _, isUnset := errors.AsType[*template.MissingRequiredError](err); isUnset && !o.stored {
		return nil, fmt.Errorf("%w\nFor the variables of minictl env, add --stored", err)
	}
	if err != nil {
		return nil, err
	}
	g.c.Warn(loaded.Warnings)

	model, err := loaded.Canonical(names)
	if err != nil {
		return nil, err
	}
	if !g.allResources {
		model = model.WithoutUnnecessaryResources()
	}

	var text bytes.Buffer
	if lines := o.list(model); lines != nil {
		err := writeLines(&text, lines)
		return text.Bytes(), err
	}

	out, err := model.MarshalYAML()
	if o.format != "" && o.format != "yaml" {
		out, err = marshal(model, o.format)
	}
	return bytes.ReplaceAll(out, []byte("$"), []byte("$$")), err // so that it can be read again
}

// list returns the names that a flag asks for, or nil if none does.
func (o configOptions) list(model *types.Project) []string {
	names := []string{}
	switch {
	case o.services:
		_ = model.ForEachService(model.ServiceNames(), func(name string, _ *types.ServiceConfig) error { // which has checked them
			names = append(names, name)
			return nil
		})
		return names
	case o.volumes:
		names = append(names, model.VolumeNames()...)
	case o.networks:
		names = append(names, model.NetworkNames()...)
	case o.environment:
		names = append(names, model.Environment.Values()...)
	case o.profiles:
		for _, s := range model.AllServices() {
			names = append(names, s.Profiles...)
		}
	case o.images:
		for _, s := range model.Services {
			names = append(names, composefile.ImageOf(model.Name, s))
		}
	default:
		return nil
	}

	slices.Sort(names)
	return names
}

func marshal[T any](v T, format string) ([]byte, error) {
	var out bytes.Buffer
	switch format {
	case "json":
		text, err := json.MarshalIndent(v, "", "  ")
		return append(text, '\n'), err
	case "", "yaml":
		e := yaml.NewEncoder(&out)
		e.SetIndent(2)
		err := e.Encode(v)
		return out.Bytes(), err
	}
	return nil, fmt.Errorf("invalid --format %q: use yaml or json", format)
}

func variablesOf(tree map[string]any, format string) ([]byte, error) {
	all := template.ExtractVariables(tree, template.DefaultPattern)
	if format != "" {
		return marshal(all, format)
	}

	var out bytes.Buffer
	err := writeList(&out, "table", slices.Sorted(maps.Keys(all)), func(name string) []string {
		return []string{name, strconv.FormatBool(all[name].Required), all[name].DefaultValue, all[name].PresenceValue}
	}, "NAME", "REQUIRED", "DEFAULT VALUE", "ALTERNATE VALUE")
	return out.Bytes(), err
}
