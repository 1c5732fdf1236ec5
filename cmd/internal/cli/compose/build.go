package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/build"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	imagecli "github.com/minictl/minictl/cmd/internal/cli/image"
	"github.com/minictl/minictl/runtime/image"
)

// declared is what a verb for images works on: the files' services, on the host that it talks to. A deploy takes them from there.
type declared struct {
	files    *composefile.Project
	services []types.ServiceConfig
	cl       *client.Client
}

// forImages makes cmd a verb that needs the files, and nothing of the cluster. withDeps is the flag that includes the dependencies.
func (g *global) forImages(cmd *cobra.Command, withDeps string, do func(context.Context, declared) error) *cobra.Command {
	deps := cmd.Flags().Bool(withDeps, false, "Include the services that these depend on")
	g.addDryRun(cmd)

	cmd.ValidArgsFunction = g.completeServices
	cmd.RunE = g.c.WithClient(func(ctx context.Context, cl *client.Client, names []string) (err error) {
		d, o := declared{cl: cl}, g.files
		o.Services = names
		if d.files, err = composefile.Load(ctx, o); err != nil {
			return err
		}
		g.c.Warn(d.files.Warnings)
		if err := d.files.CheckOverridden(ctx); err != nil {
			return err
		}

		policy := types.IgnoreDependencies
		if *deps {
			policy = types.IncludeDependencies
		}
		err = d.files.Model().ForEachService(names, func(_ string, s *types.ServiceConfig) error {
			d.services = append(d.services, *s)
			return nil
		}, policy)
		if err != nil {
			return err
		}

		slices.SortFunc(d.services, func(a, b types.ServiceConfig) int { return cmp.Compare(a.Name, b.Name) })
		return do(ctx, d)
	})
	return cmd
}

func (g *global) newBuildCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "build [OPTIONS] [SERVICE...]",
		Short:   "Build the services' images without deploying them",
		Example: "  minictl compose build --no-cache web",
	}

	fs := cmd.Flags()
	fs.StringArray("build-arg", nil, "Set build-time variables")
	fs.Bool("no-cache", false, "Do not use cache when building the images")
	fs.Bool("pull", false, "Always attempt to pull newer versions of the base images")
	fs.BoolP("quiet", "q", false, "Suppress the build output")
	fs.String("ssh", "", "SSH agent socket or keys to expose to the build")
	fs.String("progress", "", "")
	_ = fs.MarkHidden("progress")
	push := fs.Bool("push", false, "Push the images that are named in the compose files")

	fs.StringP("memory", "m", "", "")
	refuseFlag(cmd, "memory", "BuildKit has no such limit: leave it out")
	ignoreSwitches(cmd, "parallel", "compress", "force-rm", "no-rm")
	for name, accepted := range map[string]string{"builder": "default", "provenance": "false", "sbom": "false"} {
		fs.String(name, accepted, "")
		refuseFlag(cmd, name, "use docker buildx bake, and then minictl compose up -d --no-build")
	}
	refuseSwitches(cmd, "use docker buildx bake --print or --check on the same files", "check", "print")

	return g.forImages(cmd, "with-dependencies", func(ctx context.Context, d declared) error {
		builds, err := d.files.Builds(d.services)
		if err == nil && len(builds) == 0 {
			g.c.Warn([]string{"no service has a build section"})
		}

		flags := given(fs, "build-arg", "no-cache", "pull", "quiet", "ssh", "progress")
		if g.progress != "auto" {
			flags = slices.Insert(flags, 0, "--progress="+g.progress)
		}
		if err == nil {
			err = g.buildAll(ctx, d, builds, flags)
		}
		if err != nil || !*push {
			return err
		}
		return g.push(ctx, d, false, g.c.Out)
	})
}

// buildAll builds services' images with further flags of minictl build. Those that do not need each other are built together.
func (g *global) buildAll(ctx context.Context, d declared, builds []composefile.Build, flags []string) error {
	var all []build.Run
	images := map[*build.Job]string{}
	for _, b := range builds {
		job, err := build.NewJob(b.Args, b.Dockerfile, b.Env...)
		if err == nil {
			job, err = job.WithFlags(ctx, flags)
		}
		if err != nil {
			return fmt.Errorf("build %s: %w", b.Image, err)
		}
		all = append(all, build.Run{Job: job, Name: b.Service, Tags: job.Tags})
		images[job] = b.Image
	}

	for _, runs := range build.Rounds(all, func(run build.Run) *build.Job { return run.Job }) {
		if !g.dryRun {
			if failed, err := g.build(ctx, d, runs); err != nil {
				return fmt.Errorf("build %s: %w", images[runs[failed].Job], err)
			}
		}
		for _, run := range runs {
			g.report(images[run.Job], "Built")
		}
	}
	return nil
}

// build is like build.RunAll, and hands the images' tags over to the daemon.
func (g *global) build(ctx context.Context, d declared, runs []build.Run) (failed int, err error) {
	if failed, err := build.RunAll(ctx, d.cl, *g.c, runs); err != nil {
		return failed, err
	}
	for i, run := range runs {
		for _, tag := range run.Tags {
			if _, err := d.cl.ImageTag(d.forLaterDeploy(ctx), client.ImageTagOptions{Source: tag, Target: tag}); err != nil {
				return i, err
			}
		}
	}
	return 0, nil
}

// forLaterDeploy marks the image of a pull or a tag as one for this project's next deploy. The daemon removes it with the last release
// that uses it.
func (d declared) forLaterDeploy(ctx context.Context) context.Context {
	return console.WithHeader(console.WithHeader(ctx, api.RequesterHeader, d.files.Name), api.PreparedHeader, "1")
}

func (g *global) newPushCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "push [OPTIONS] [SERVICE...]",
		Short:   "Push the built images that are named in the compose files (a deploy needs no registry)",
		Example: "  minictl compose push web",
	}

	ignore := cmd.Flags().Bool("ignore-push-failures", false, "Warn about images that cannot be pushed, and continue")
	quiet := cmd.Flags().BoolP("quiet", "q", false, "Push without printing progress information")
	return g.forImages(cmd, "include-deps", func(ctx context.Context, d declared) error {
		if *quiet {
			g.progress = "quiet"
			return g.push(ctx, d, *ignore, io.Discard)
		}
		return g.push(ctx, d, *ignore, g.c.Out)
	})
}

func (g *global) push(ctx context.Context, d declared, ignoreFailures bool, out io.Writer) error {
	for _, s := range d.services {
		if s.Build == nil || s.Image == "" {
			g.report(s.Name, "Skipped: it needs both build and image")
			continue
		}

		for _, ref := range append([]string{s.Image}, s.Build.Tags...) {
			err := g.transfer(ref, "Pushed", ignoreFailures, func() error {
				return imagecli.Push(ctx, d.cl, g.c, cmp.Or(image.TagOf(ref), ref), client.ImagePushOptions{}, out)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// transfer pushes or pulls an image, unless this is a dry run, and says so.
func (g *global) transfer(ref, done string, ignoreFailure bool, do func() error) (err error) {
	if !g.dryRun {
		err = do()
	}

	switch {
	case err == nil:
		g.report(ref, done)
	case ignoreFailure && !errors.Is(err, context.Canceled):
		g.c.Warn([]string{ref + ": " + err.Error()})
	default:
		return fmt.Errorf("%s: %w", ref, err)
	}
	return nil
}

func (g *global) newPullCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "pull [OPTIONS] [SERVICE...]",
		Short:   "Pull the services' images without deploying them",
		Example: "  minictl compose pull",
	}

	fs := cmd.Flags()
	ignoreSwitches(cmd, "parallel", "no-parallel")
	skipBuildable := fs.Bool("ignore-buildable", false, "Leave out the images that can be built")
	ignore := fs.Bool("ignore-pull-failures", false, "Warn about images that cannot be pulled, and continue")
	policy := fs.String("policy", "", `Override pull_policy ("missing", "always")`)
	quiet := fs.BoolP("quiet", "q", false, "Pull without printing progress information")

	return g.forImages(cmd, "include-deps", func(ctx context.Context, d declared) error {
		if !slices.Contains([]string{"", types.PullPolicyMissing, types.PullPolicyAlways}, *policy) {
			return fmt.Errorf("invalid --policy %q: use missing or always", *policy)
		}
		if *quiet {
			g.progress = "quiet"
		}

		pulled := map[string]bool{}
		for _, s := range d.services {
			if why := d.whyNoPull(ctx, s, cmp.Or(*policy, s.PullPolicy), *skipBuildable); why != "" {
				g.report(s.Name, "Skipped: "+why)
			} else if !pulled[s.Image] {
				pulled[s.Image] = true
				if err := g.transfer(s.Image, "Pulled", *ignore || s.Build != nil, func() error { return g.pull(ctx, d, s) }); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (g *global) pull(ctx context.Context, d declared, s types.ServiceConfig) error {
	o := imagecli.PullOptions{Platform: cmp.Or(s.Platform, d.files.Model().Environment["DOCKER_DEFAULT_PLATFORM"]), Out: g.c.Out}
	if o.Quiet = g.progress == "quiet" || !g.c.Out.IsTerminal(); o.Quiet {
		o.Out = io.Discard
	}

	ref := s.Image
	if image.DigestOf(ref) == "" {
		ref = image.TagOf(ref)
	}
	return imagecli.Pull(d.forLaterDeploy(ctx), d.cl, g.c, ref, o)
}

// whyNoPull says why a service's image is left out, or returns "".
func (d declared) whyNoPull(ctx context.Context, s types.ServiceConfig, policy string, skipBuildable bool) string {
	all := slices.Collect(maps.Values(d.files.Model().Services))
	builds := func(o types.ServiceConfig) bool {
		return o.Build != nil && o.Name != s.Name && composefile.ImageOf(d.files.Name, o) == s.Image
	}
	switch {
	case s.Image == "", s.Build != nil && skipBuildable, s.Build == nil && slices.ContainsFunc(all, builds):
		return "its image is built"
	case policy == types.PullPolicyNever, policy == types.PullPolicyBuild:
		return "its pull_policy is " + policy
	case policy == types.PullPolicyMissing, policy == types.PullPolicyIfNotPresent:
		if _, err := d.cl.ImageInspect(ctx, s.Image); err == nil {
			return "its image is present"
		}
	}
	return ""
}
