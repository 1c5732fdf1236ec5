package compose

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/container"
)

// delegate runs one of minictl's commands for containers on a replica's host, so that it means the same in both places.
func (p *project) delegate(ctx context.Context, r replica, command string, args ...string) error {
	c := *p.c
	c.Daemon.Node = r.host.id

	cmd := containerCommand(&c, command)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	return cmd.ExecuteContext(ctx)
}

func containerCommand(c *console.Console, name string) *cobra.Command {
	all := container.Commands(c)
	return all[slices.IndexFunc(all, func(cmd *cobra.Command) bool { return cmd.Name() == name })]
}

// given returns those of the named flags that the user has given, as arguments.
func given(fs *pflag.FlagSet, names ...string) (args []string) {
	for _, name := range names {
		f := fs.Lookup(name)
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}

		for _, v := range values {
			if f.Changed {
				args = append(args, "--"+name+"="+v)
			}
		}
	}
	return args
}

func addIndex(cmd *cobra.Command) *int {
	return cmd.Flags().Int("index", 0, "Number of the replica, if the service has several")
}

// runningReplica is replica for a verb that needs a process.
func (p *project) runningReplica(ctx context.Context, name string, index int) (replica, error) {
	r, err := p.replica(ctx, name, index)
	switch {
	case err != nil || r.runs():
		return r, err
	case r.service.isStopped():
		return r, fmt.Errorf("service %s is stopped: %s start %[1]s", r.service.name, p.command())
	}
	return r, fmt.Errorf("service %s is not running (%s): see %s logs %[1]s, or use a new container: %[3]s run --rm %[1]s COMMAND",
		r.service.name, r.status(), p.command())
}

func (g *global) newExecCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "exec [OPTIONS] SERVICE COMMAND [ARG...]",
		Short:             "Execute a command in a replica, on whichever host it runs",
		Example:           "  minictl compose exec web sh\n  minictl compose exec -T db pg_dump shop > shop.sql",
		Args:              console.AtLeast(2),
		ValidArgsFunction: complete.First(1, g.completeServices),
	}

	index, fs := addIndex(cmd), cmd.Flags()
	fs.SetInterspersed(false) // flags after the service belong to the command
	fs.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(strings.ToLower(name))
	})
	fs.BoolP("detach", "d", false, "Detached mode: run command in the background")
	fs.Bool("privileged", false, "Give extended privileges to the command")
	fs.StringP("user", "u", "", "Run the command as this user")
	fs.StringP("workdir", "w", "", "Working directory inside the container")
	env := fs.StringArrayP("env", "e", nil, "Set environment variables")
	noTTY := fs.BoolP("no-tty", "T", false,
		"Do not allocate a pseudo-TTY (default: allocate one if input and output are terminals)")
	interactive, tty := fs.BoolP("interactive", "i", true, ""), fs.BoolP("tty", "t", true, "")
	_, _ = fs.MarkHidden("interactive"), fs.MarkHidden("tty")

	return g.quickVerb(cmd, guarded(cmd, func(ctx context.Context, p *project, args []string) error {
		r, err := p.execTarget(ctx, args[0], *index)
		if err != nil {
			return err
		}

		terminal := *tty && !*noTTY && (fs.Changed("no-tty") || p.c.In.IsTerminal() && p.c.Out.IsTerminal())
		flags := append(given(fs, "detach", "privileged", "user", "workdir"),
			"--interactive="+strconv.FormatBool(*interactive), "--tty="+strconv.FormatBool(terminal))
		for _, v := range *env {
			if p.model != nil { // .env counts too
				if value, ok := p.model.Model().Environment[v]; ok {
					v += "=" + value
				}
			}
			flags = append(flags, "--env="+v)
		}
		return p.delegate(ctx, r, "exec", slices.Concat(flags, []string{r.id()}, args[1:])...)
	}))
}

func (g *global) newAttachCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "attach [OPTIONS] SERVICE",
		Short:   "Attach local standard input, output, and error streams to a replica",
		Example: "  minictl compose attach web",
		Args:    console.Exactly(1),
	}

	index, fs := addIndex(cmd), cmd.Flags()
	fs.AddFlagSet(containerCommand(g.c, "attach").Flags())
	return g.guardedVerb(cmd, func(ctx context.Context, p *project, args []string) error {
		r, err := p.runningReplica(ctx, args[0], *index)
		if err != nil {
			return err
		}
		return p.delegate(ctx, r, "attach", append(given(fs, "detach-keys", "no-stdin", "sig-proxy"), r.id())...)
	})
}

func (g *global) newExportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "export [OPTIONS] SERVICE",
		Short:   "Export a replica's filesystem as a tar archive",
		Example: "  minictl compose export -o web.tar web",
		Args:    console.Exactly(1),
	}

	index, fs := addIndex(cmd), cmd.Flags()
	fs.AddFlagSet(containerCommand(g.c, "export").Flags())
	return g.verb(cmd, func(ctx context.Context, p *project, args []string) error {
		r, err := p.replica(ctx, args[0], *index)
		if err != nil {
			return err
		}
		return p.delegate(ctx, r, "export", append(given(fs, "output"), r.id())...)
	})
}

func (g *global) newCopyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cp [OPTIONS] SERVICE:SRC_PATH DEST_PATH|-\n  minictl compose cp [OPTIONS] SRC_PATH|- SERVICE:DEST_PATH",
		Short: "Copy files/folders from a replica, or to all replicas of a service",
		Example: `  minictl compose cp db:/tmp/shop.sql .
  minictl compose cp --index 2 settings.py web:/app/`,
		Args: console.Exactly(2),
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			names, directive := g.completeServices(cmd, nil, prefix)
			if len(names) == 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			for i := range names {
				names[i] += ":"
			}
			return names, directive | cobra.ShellCompDirectiveNoSpace
		},
	}

	index, fs := addIndex(cmd), cmd.Flags()
	fs.BoolP("archive", "a", false, "Archive mode (copy all uid/gid information)")
	fs.BoolP("follow-link", "L", false, "Always follow symbol link in SRC_PATH")
	fs.Bool("all", false, "")
	refuseFlag(cmd, "all", "give the container of compose run to minictl cp")

	return g.guardedVerb(cmd, func(ctx context.Context, p *project, args []string) error {
		return p.copy(ctx, args[0], args[1], *index, append(given(fs, "archive", "follow-link"), "--quiet", "--"))
	})
}

func (p *project) copy(ctx context.Context, from, to string, index int, flags []string) error {
	source, sourcePath := splitPath(from)
	target, targetPath := splitPath(to)
	switch {
	case source != "" && target != "":
		return errors.New("copying between services is not supported: copy to this machine first")
	case source == "" && target == "":
		return errors.New("neither path is a service's: write SERVICE:PATH")
	case source != "":
		r, err := p.replica(ctx, source, index)
		if err != nil {
			return err
		}
		return p.delegate(ctx, r, "cp", append(flags, r.id()+":"+sourcePath, to)...)
	}

	replicas, err := p.replicasAt(ctx, target, index)
	if err != nil {
		return err
	}
	if from == "-" && len(replicas) > 1 {
		return fmt.Errorf("standard input can be read only once, and %s has %d replicas: choose one with --index", target, len(replicas))
	}
	for _, r := range replicas { // all or none, as far as can be known
		if err := r.checkContainer(); err != nil {
			return fmt.Errorf("%w\nNothing was copied: choose another replica with --index", err)
		}
	}

	for _, r := range replicas {
		if err := p.delegate(ctx, r, "cp", append(flags, from, r.id()+":"+targetPath)...); err != nil {
			return fmt.Errorf("copy to %s: %w", r.name(), err)
		}
		p.report(r.containerName()+" copy "+from+" to "+targetPath, "Copied")
	}
	return nil
}

// splitPath splits SERVICE:PATH. An argument that is absolute, begins with a dot or has no colon is a local path.
func splitPath(arg string) (service, path string) {
	service, path, found := strings.Cut(arg, ":")
	if filepath.IsAbs(arg) || !found || strings.HasPrefix(service, ".") {
		return "", arg
	}
	return service, path
}

func (g *global) newPortCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "port [OPTIONS] SERVICE PRIVATE_PORT",
		Short:             "Print the public port for a service's port",
		Example:           "  minictl compose port web 80",
		Args:              console.Exactly(2),
		ValidArgsFunction: complete.Then(g.completeServices, complete.None),
	}

	index, protocol := addIndex(cmd), cmd.Flags().String("protocol", "tcp", "tcp or udp")
	return g.quickVerb(cmd, func(ctx context.Context, p *project, args []string) error {
		r, err := p.runningReplica(ctx, args[0], *index)
		if err != nil {
			return err
		}
		rows, err := p.rows(ctx, []service{r.service}, psOptions{})
		if err != nil {
			return err
		}

		for _, row := range rows {
			for _, port := range row.ports() {
				asked := fmt.Sprint(port.PrivatePort) == args[1] && strings.EqualFold(port.Type, *protocol)
				if asked && row.r.task.ID == r.task.ID && port.PublicPort != 0 {
					_, err := fmt.Fprintln(p.c.Out, netip.AddrPortFrom(port.IP, port.PublicPort))
					return err
				}
			}
		}
		return fmt.Errorf("%s publishes no port %s/%s. To reach it all the same: minictl port-forward %s %[2]s",
			r.service.name, args[1], *protocol, r.service.Service.Spec.Name)
	})
}
