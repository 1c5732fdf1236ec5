package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/network"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// runOptions are the flags of compose run.
type runOptions struct {
	api.OneOff // as far as flags go into it as they are

	env, envFiles, labels, volumes, publish []string
	entrypoint, pull                        string
	tty, noTTY, noDeps, build               bool
	removeOrphans                           bool
	quiet, quietBuild, quietPull            bool
}

func (o *runOptions) addFlags(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.SetInterspersed(false) // flags after the service belong to the command
	fs.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(map[string]string{"volumes": "volume", "labels": "label", "no-TTY": "no-tty"}[name], name))
	})

	fs.BoolVar(&o.Remove, "rm", false, "Automatically remove the container when it exits")
	fs.BoolVarP(&o.Detach, "detach", "d", false, "Run container in background and print container ID")
	fs.StringVar(&o.Name, "name", "", "Assign a name to the container")
	fs.BoolVarP(&o.Stdin, "interactive", "i", true, "Keep STDIN open even if not attached")
	fs.BoolVarP(&o.noTTY, "no-tty", "T", false,
		"Do not allocate a pseudo-TTY (default: allocate one if input and output are terminals)")
	fs.BoolVarP(&o.tty, "tty", "t", true, "")
	_ = fs.MarkHidden("tty")

	fs.StringVar(&o.entrypoint, "entrypoint", "", "Override the entrypoint of the image")
	fs.StringArrayVarP(&o.env, "env", "e", nil, "Set environment variables")
	fs.StringArrayVar(&o.envFiles, "env-from-file", nil, "Set environment variables from a file")
	fs.StringArrayVarP(&o.labels, "label", "l", nil, "Add or override a label")
	fs.StringVarP(&o.User, "user", "u", "", "Run as this user")
	fs.StringVarP(&o.WorkingDir, "workdir", "w", "", "Working directory inside the container")
	fs.StringArrayVar(&o.CapAdd, "cap-add", nil, "Add Linux capabilities")
	fs.StringArrayVar(&o.CapDrop, "cap-drop", nil, "Drop Linux capabilities")
	fs.StringArrayVarP(&o.volumes, "volume", "v", nil, "Mount a volume, or a path of the container's host")
	fs.StringArrayVarP(&o.publish, "publish", "p", nil, "Publish a port on the container's host")
	fs.BoolVarP(&o.ServicePorts, "service-ports", "P", false, "Publish the service's ports on the container's host")

	fs.BoolVar(&o.noDeps, "no-deps", false, "Don't start the services that it depends on")
	fs.BoolVar(&o.removeOrphans, "remove-orphans", false, "Remove exited one-off containers, and services not in the compose files")
	fs.BoolVar(&o.build, "build", false, "Build the image, and take the service's settings from the compose files")
	fs.StringVar(&o.pull, "pull", "policy", `Pull the image before running ("always", "missing", "never")`)
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "Don't print anything to STDOUT")
	fs.BoolVar(&o.quietBuild, "quiet-build", false, "Don't announce a build")
	fs.BoolVar(&o.quietPull, "quiet-pull", false, "Pull without printing progress information")

	fs.Bool("use-aliases", false, "")
	refuseFlag(cmd, "use-aliases", "a service's names lead only to its replicas: give the container one of its own with --name")
}

// request checks the flags, and returns what they ask for.
func (o *runOptions) request(fs *pflag.FlagSet, p *project, command []string) (req api.OneOff, err error) {
	req = o.OneOff
	req.Stack, req.Command = p.name, command

	if o.pull == "policy" {
		o.pull = ""
	}
	switch {
	case len(o.publish) > 0 && o.ServicePorts:
		return req, errors.New("--service-ports and --publish are incompatible")
	case fs.Changed("tty") && fs.Changed("no-tty"):
		return req, errors.New("--tty and --no-tty cannot be used together")
	case !slices.Contains([]string{"", types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyNever}, o.pull):
		return req, fmt.Errorf("invalid --pull option %q: use always, missing or never", o.pull)
	}

	req.TTY = o.tty && !o.noTTY && (fs.Changed("tty") || fs.Changed("no-tty") || p.c.In.IsTerminal() && p.c.Out.IsTerminal())
	if req.TTY && req.Stdin && !req.Detach && !p.c.In.IsTerminal() {
		return req, errors.New("cannot attach stdin to a TTY-enabled container because stdin is not a terminal: leave out -t")
	}
	if req.TTY {
		req.ConsoleSize[0], req.ConsoleSize[1] = p.c.Out.GetTtySize()
	}

	if fs.Changed("entrypoint") {
		var words types.ShellCommand
		if err := words.DecodeMapstructure(o.entrypoint); err != nil {
			return req, fmt.Errorf("invalid --entrypoint %q: %w", o.entrypoint, err)
		}
		req.Entrypoint = append([]string{}, words...)
	}

	req.Labels = map[string]string{}
	for _, label := range o.labels {
		key, value, ok := strings.Cut(label, "=")
		req.Labels[key] = value
		if !ok {
			return req, fmt.Errorf("invalid --label %q: want KEY=VALUE", label)
		}
	}

	for _, v := range o.volumes {
		bind, local, err := p.bindOf(v)
		if err != nil {
			return req, fmt.Errorf("-v %s: %w", v, err)
		}
		req.Binds, req.Here = append(req.Binds, bind), req.Here || local
	}

	if req.Ports, err = parsePorts(o.publish); err != nil {
		return req, err
	}
	req.Env, err = o.environment(p.lookupEnv)
	return req, err
}

// lookupEnv finds a variable of the shell or of .env.
func (p *project) lookupEnv(name string) (string, bool) {
	if p.model == nil {
		return os.LookupEnv(name)
	}
	return p.model.Model().Environment.Resolve(name)
}

// environment returns the variables of the flags. -e wins over the files, and an earlier file over a later one.
func (o *runOptions) environment(lookup func(string) (string, bool)) ([]string, error) {
	env := types.NewMappingWithEquals(o.env).Resolve(lookup).ToMapping()
	for _, file := range o.envFiles {
		more, err := composefile.ReadEnvFile(file, env.Resolve)
		if err != nil {
			return nil, fmt.Errorf("--env-from-file: %w", err)
		}

		maps.Copy(more, env)
		env = more
	}
	return env.Values(), nil
}

// bindOf returns a value of -v as the daemon takes it, and whether it is a path of this very machine.
func (p *project) bindOf(v string) (bind string, local bool, err error) {
	source, rest, _ := strings.Cut(v, ":")
	relative := strings.HasPrefix(source, ".")
	switch {
	case !path.IsAbs(rest): // an anonymous volume
		return v, false, nil
	case !relative && !path.IsAbs(source):
		return p.volumeNamed(source) + ":" + rest, false, nil
	case p.c.Local():
		source, err = filepath.Abs(source)
		return source + ":" + rest, true, err
	case relative:
		return "", false, errors.New("that path is on this machine, and the container on a host: " +
			"use standard input and output, or an absolute path of that host")
	}
	return v, false, nil
}

// volumeNamed returns the cluster's name for one of the project's volumes. Any other name stands for itself.
func (p *project) volumeNamed(name string) string {
	if p.model != nil {
		return cmp.Or(p.model.Model().Volumes[name].Name, name)
	}

	for _, s := range p.services {
		for _, m := range s.Service.Spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Source == p.name+"_"+name {
				return m.Source
			}
		}
	}
	return name
}

func parsePorts(specs []string) (network.PortMap, error) {
	out := network.PortMap{}
	for _, spec := range specs {
		ports, err := types.ParsePortConfig(spec)
		if err != nil {
			return nil, fmt.Errorf("invalid --publish %q: %w", spec, err)
		}

		for _, p := range ports {
			port, _ := network.PortFrom(uint16(p.Target), network.IPProtocol(p.Protocol))
			ip, _ := netip.ParseAddr(p.HostIP) // none means all
			out[port] = append(out[port], network.PortBinding{HostIP: ip, HostPort: p.Published})
		}
	}
	return out, nil
}
