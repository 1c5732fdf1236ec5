// Package build has minictl build and minictl builder. It speaks to the daemon's BuildKit as buildx does, so a build reads
// only the files that it needs and that have changed, and secrets stay with the client until a step asks.
//
// Only the daemon binary imports this package, as with package service.
package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/image"
)

// Commands returns build, builder, and an image command with the subcommand that package image lacks.
func Commands(c *console.Console) []*cobra.Command {
	builder := &cobra.Command{Use: "builder COMMAND", Short: "Manage builds", Example: "  minictl builder prune"}
	builder.AddCommand(NewCommand(c), newPruneCommand(c))

	images := &cobra.Command{Use: "image COMMAND"}
	images.AddCommand(NewCommand(c))
	return []*cobra.Command{NewCommand(c), builder, images}
}

// options are the flags of buildx, and those of docker's classic builder that are harmless.
type options struct {
	tags, labels, args, hosts                         opts.ListOpts
	ulimits                                           *opts.UlimitOpt
	shm                                               opts.MemBytes
	file, target, platform, network, idFile, progress string
	provenance, sbom                                  string
	cacheFrom, cacheTo, uncached, allow               []string
	secrets, ssh, contexts, outputs                   []string
	quiet, noCache, pull, load, push, compress        bool

	// These are a Job's.
	bases           []string
	normalizesModes bool
	shared          *shared // nil unless other builds run at the same time
}

func newOptions() *options {
	return &options{
		tags: opts.NewListOpts(validTag), labels: opts.NewListOpts(opts.ValidateLabel), args: opts.NewListOpts(opts.ValidateEnv),
		hosts: opts.NewListOpts(opts.ValidateExtraHost), ulimits: opts.NewUlimitOpt(&map[string]*container.Ulimit{}),
	}
}

// NewCommand returns the minictl build command.
func NewCommand(c *console.Console) *cobra.Command {
	o := newOptions()
	cmd := &cobra.Command{
		Use:   "build [OPTIONS] PATH | URL | -",
		Short: "Build an image from a Dockerfile",
		Example: "  minictl build -t site:1 .\n  minictl build -t site:1 -f deploy/Dockerfile --build-arg VERSION=1.2 .\n" +
			"  minictl build -t site:1 --secret id=npm,src=.npmrc --ssh default .",
		Args:                  console.Exactly(1),
		DisableFlagsInUseLine: true,
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			return o.run(ctx, cl, c, args[0])
		}),
	}

	o.addFlags(cmd.Flags())
	return cmd
}

func (o *options) addFlags(fs *pflag.FlagSet) {
	fs.VarP(&o.tags, "tag", "t", `Name and optionally a tag in the "name:tag" format`)
	fs.StringVarP(&o.file, "file", "f", "", `Name of the Dockerfile (Default is "PATH/Dockerfile")`)
	fs.Var(&o.args, "build-arg", "Set build-time variables")
	fs.StringArrayVar(&o.contexts, "build-context", nil, `Additional build contexts ("name=path", a URL or "name=docker-image://image")`)
	fs.StringArrayVar(&o.secrets, "secret", nil, `Secret to expose to the build ("id=mysecret[,src=/local/secret|,env=VARIABLE]")`)
	fs.StringArrayVar(&o.ssh, "ssh", nil, `SSH agent socket or keys to expose to the build ("default|<id>[=<socket>|<key>[,<key>]]")`)
	fs.Var(&o.labels, "label", "Set metadata for an image")
	fs.Var(&o.hosts, "add-host", `Add a custom host-to-IP mapping ("host:ip")`)
	fs.Var(o.ulimits, "ulimit", "Ulimit options")
	fs.Var(&o.shm, "shm-size", `Size of "/dev/shm"`)
	fs.StringVar(&o.target, "target", "", "Set the target build stage to build")
	fs.StringVar(&o.network, "network", "default", "Set the networking mode for the RUN instructions during build")
	fs.StringSliceVar(&o.allow, "allow", nil, `Allow extra privileged entitlement ("network.host")`)
	fs.StringVar(&o.platform, "platform", os.Getenv("DOCKER_DEFAULT_PLATFORM"), "Set target platform for build")
	fs.StringArrayVarP(&o.outputs, "output", "o", nil, `Write the result to a folder instead of an image (or "type=tar,dest=path")`)
	fs.BoolVar(&o.load, "load", false, "Keep the result as an image, which is the default without --output")
	fs.BoolVar(&o.push, "push", false, "Push the image to the registries of its tags")
	fs.StringVar(&o.idFile, "iidfile", "", "Write the image ID to the file")
	fs.StringArrayVar(&o.cacheFrom, "cache-from", nil, `External cache sources ("user/app:cache", "type=local,src=path/to/dir")`)
	fs.StringArrayVar(&o.cacheTo, "cache-to", nil, `Cache export destinations ("user/app:cache", "type=local,dest=path/to/dir")`)
	fs.BoolVar(&o.noCache, "no-cache", false, "Do not use cache when building the image")
	fs.StringSliceVar(&o.uncached, "no-cache-filter", nil, "Do not cache specified stages")
	fs.BoolVar(&o.pull, "pull", false, "Always attempt to pull a newer version of the image")
	fs.StringVar(&o.progress, "progress", "auto", `Set type of progress output ("auto", "plain", "tty", "rawjson", "quiet")`)
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "Suppress the build output and print image ID on success")
	fs.BoolVar(&o.compress, "compress", false, "Compress the build context using gzip (only for a daemon with --buildkit)")
	fs.StringVar(&o.provenance, "provenance", "", `Only "false": images here have no attestations`)
	fs.StringVar(&o.sbom, "sbom", "", `Only "false", as with --provenance`)
	fs.Bool("rm", true, "Remove intermediate containers after a successful build (there are none)")
	fs.Bool("force-rm", false, "Always remove intermediate containers (there are none)")
}

func validTag(name string) (string, error) {
	_, err := image.NewName(name)
	return name, err
}

func (o *options) run(ctx context.Context, cl *client.Client, c *console.Console, where string) error {
	labels := opts.ConvertKVStringsToMap(o.labels.GetSlice())
	if err := cmp.Or(o.check(where), o.sortOutputs(), labelcheck.In(labelcheck.Container, labels).Err()); err != nil {
		return err
	}

	if o.idFile != "" { // a stale file would look like this build's result
		if err := os.Remove(o.idFile); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}

	id, err := o.build(ctx, cl, c, where)
	if err == nil && o.push {
		err = o.pushAll(ctx, cl, c)
	}

	switch {
	case err != nil || o.idFile == "":
		return err
	case id == "":
		return fmt.Errorf("the build has made no image, so there is no ID for %s", o.idFile)
	}
	return console.WriteFile(o.idFile, 0o666, strings.NewReader(id))
}

// check refuses what no daemon can do.
func (o *options) check(where string) error {
	for _, what := range o.allow {
		if what != hostNetwork {
			return fmt.Errorf("--allow %s is not supported: there is only %s", what, hostNetwork)
		}
	}

	for flag, value := range map[string]string{"--provenance": o.provenance, "--sbom": o.sbom} {
		if wanted, err := strconv.ParseBool(cmp.Or(value, "false")); wanted || err != nil {
			return fmt.Errorf("%s %s is not supported: an image here has no attestations", flag, value)
		}
	}

	switch o.network {
	case "", "default", "bridge", "host", "none":
	default:
		return fmt.Errorf("building on network %q is not supported; there are default, host and none", o.network)
	}

	switch {
	case strings.Contains(o.platform, ","):
		return fmt.Errorf("--platform %s is not supported: an image here has one platform; build each under a tag of its own", o.platform)
	case o.noCache && len(o.uncached) > 0:
		return errors.New("--no-cache and --no-cache-filter cannot be used together")
	case o.file == "-" && where == "-":
		return errors.New("invalid argument: can't use stdin for both build context and dockerfile")
	}
	return nil
}

// hostNetwork is the entitlement of RUN --network=host.
const hostNetwork = "network.host"
