// Package imageconfig applies the --change values of commit and import to an image's configuration. They are Dockerfile
// instructions, of those that touch no files, and BuildKit parses them.
package imageconfig

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
	"github.com/moby/buildkit/util/system"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/moby/api/types/network"
)

// Change changes config. It does not write to the maps and slices that config may share with another configuration.
func Change(config *dockerspec.DockerOCIImageConfig, changes []string) error {
	text := strings.Join(changes, "\n")
	if strings.TrimSpace(text) == "" {
		return nil
	}

	dockerfile, err := parser.Parse(strings.NewReader(text))
	if err != nil {
		return fmt.Errorf("invalid change: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	lexer := shell.NewLex(dockerfile.EscapeToken)
	for _, node := range dockerfile.AST.Children {
		if err := apply(config, node, lexer); err != nil {
			return fmt.Errorf("change %q: %w: %w", node.Original, err, errdefs.ErrInvalidArgument)
		}
	}
	return nil
}

// apply applies one instruction. Variables are expanded, except in commands, which leave that to the shell.
func apply(config *dockerspec.DockerOCIImageConfig, node *parser.Node, lexer *shell.Lex) error {
	if len(strings.Fields(node.Original)) < 2 { // BuildKit would take a bare CMD for an empty script
		return fmt.Errorf("%s requires at least one argument", strings.ToUpper(node.Value))
	}
	instruction, err := instructions.ParseInstruction(node)
	if err != nil {
		return err
	}

	// Every container has a PATH, even if its image sets none.
	env := shell.EnvsFromSlice(append([]string{"PATH=" + system.DefaultPathEnvUnix}, config.Env...))
	if expandable, ok := instruction.(instructions.SupportsSingleWordExpansion); ok {
		err := expandable.Expand(func(word string) (string, error) {
			expanded, _, err := lexer.ProcessWord(word, env)
			return expanded, err
		})
		if err != nil {
			return err
		}
	}

	switch in := instruction.(type) {
	case *instructions.CmdCommand:
		config.Cmd = command(in.ShellDependantCmdLine)
	case *instructions.EntrypointCommand:
		config.Entrypoint = command(in.ShellDependantCmdLine)
	case *instructions.HealthCheckCommand:
		config.Healthcheck = in.Health
	case *instructions.OnbuildCommand:
		config.OnBuild = append(slices.Clip(config.OnBuild), in.Expression)
	case *instructions.UserCommand:
		config.User = in.User
	case *instructions.StopSignalCommand:
		config.StopSignal = in.Signal
	case *instructions.WorkdirCommand:
		if path.IsAbs(in.Path) {
			config.WorkingDir = ""
		}
		config.WorkingDir = path.Join("/", config.WorkingDir, in.Path)
	case *instructions.EnvCommand:
		for _, pair := range in.Env {
			config.Env = withEnv(config.Env, pair.Key, pair.Value)
		}
	case *instructions.LabelCommand:
		config.Labels = writableCopy(config.Labels)
		for _, pair := range in.Labels {
			config.Labels[pair.Key] = pair.Value
		}
	case *instructions.VolumeCommand:
		config.Volumes = writableCopy(config.Volumes)
		for _, volume := range in.Volumes {
			config.Volumes[volume] = struct{}{}
		}
	case *instructions.ExposeCommand:
		ports, err := lexer.ProcessWords(strings.Join(in.Ports, " "), env)
		if err != nil {
			return err
		}
		return expose(config, ports)
	default:
		return fmt.Errorf("%s is not a valid change command", strings.ToUpper(node.Value))
	}
	return nil
}

func command(line instructions.ShellDependantCmdLine) []string {
	if line.PrependShell {
		return []string{"/bin/sh", "-c", strings.Join(line.CmdLine, " ")}
	}
	return line.CmdLine
}

// withEnv replaces a variable in its place or appends it.
func withEnv(env []string, name, value string) []string {
	env = slices.Clone(env)
	for i, variable := range env {
		if key, _, _ := strings.Cut(variable, "="); key == name {
			env[i] = name + "=" + value
			return env
		}
	}
	return append(env, name+"="+value)
}

// expose adds ports such as 80, 53/udp and 8000-8010/tcp.
func expose(config *dockerspec.DockerOCIImageConfig, ports []string) error {
	config.ExposedPorts = writableCopy(config.ExposedPorts)
	for _, text := range ports {
		portRange, err := network.ParsePortRange(text)
		if err != nil {
			return err
		}

		isKnownProtocol := slices.Contains([]network.IPProtocol{network.TCP, network.UDP, network.SCTP}, portRange.Proto())
		if portRange.Start() == 0 || !isKnownProtocol {
			return fmt.Errorf("invalid port %s: use 1 to 65535, and tcp, udp or sctp", text)
		}
		for port := range portRange.All() {
			config.ExposedPorts[port.String()] = struct{}{}
		}
	}
	return nil
}

// writableCopy is maps.Clone, but never returns nil.
func writableCopy[V any](m map[string]V) map[string]V {
	clone := map[string]V{}
	maps.Copy(clone, m)
	return clone
}
