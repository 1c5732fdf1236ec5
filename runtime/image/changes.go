package image

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Change applies the --change values of commit and import to an image's configuration.
// They are Dockerfile instructions, of those that touch no files.
func Change(c *dockerspec.DockerOCIImageConfig, changes []string) error {
	for _, line := range instructions(strings.Join(changes, "\n")) {
		word, rest := cutWord(line)
		word = strings.ToUpper(word)
		if rest == "" {
			return fmt.Errorf("%s requires at least one argument: %w", word, errdefs.ErrInvalidArgument)
		}
		if err := change(c, word, rest); err != nil {
			return fmt.Errorf("change %q: %w", line, err)
		}
	}
	return nil
}

// instructions splits Dockerfile text, without its comments and empty lines. A backslash continues a line.
func instructions(text string) (out []string) {
	continued := false
	for line := range strings.Lines(text) {
		if bare := strings.TrimSpace(line); bare == "" || bare[0] == '#' {
			continue
		}
		if !continued {
			out = append(out, "")
		}

		line, continued = strings.CutSuffix(strings.TrimRightFunc(line, unicode.IsSpace), `\`)
		out[len(out)-1] += line
	}
	return out
}

// cutWord splits text after its first word.
func cutWord(text string) (word, rest string) {
	text = strings.TrimSpace(text)
	if i := strings.IndexFunc(text, unicode.IsSpace); i >= 0 {
		return text[:i], strings.TrimSpace(text[i:])
	}
	return text, ""
}

// change applies one instruction. Variables are expanded, except in commands, which leave that to the shell.
func change(c *dockerspec.DockerOCIImageConfig, word, rest string) (err error) {
	env := environment(c.Env)
	switch word {
	case "CMD":
		c.Cmd = command(rest)
	case "ENTRYPOINT":
		c.Entrypoint = command(rest)
	case "HEALTHCHECK":
		c.Healthcheck, err = healthcheck(rest)
		return err
	case "ONBUILD":
		c.OnBuild = append(slices.Clip(c.OnBuild), rest)
	case "USER":
		c.User, err = env.expand(rest)
		return err
	case "WORKDIR":
		dir, err := env.expand(rest)
		if err != nil {
			return err
		}
		if !path.IsAbs(dir) {
			dir = path.Join("/", c.WorkingDir, dir)
		}
		c.WorkingDir = path.Clean(dir)
	case "STOPSIGNAL":
		c.StopSignal, err = env.expand(rest)
		return err
	case "ENV":
		return env.eachPair(rest, func(k, v string) { c.Env = setEnv(c.Env, k, v) })
	case "LABEL":
		return env.eachPair(rest, func(k, v string) {
			// A copy: the configuration may share its map with the one it was made from.
			c.Labels = maps.Clone(c.Labels)
			if c.Labels == nil {
				c.Labels = map[string]string{}
			}
			c.Labels[k] = v
		})
	case "EXPOSE":
		ports, err := env.expand(rest)
		if err != nil {
			return err
		}
		return expose(&c.ImageConfig, ports)
	case "VOLUME":
		if c.Volumes == nil {
			c.Volumes = map[string]struct{}{}
		}
		for _, v := range list(rest) {
			if v, err = env.expand(v); err != nil {
				return err
			}
			c.Volumes[v] = struct{}{}
		}
	default:
		return fmt.Errorf("%s is not a valid change command: %w", word, errdefs.ErrInvalidArgument)
	}
	return nil
}

// command reads the exec form, a JSON array, or else the shell form.
func command(text string) []string {
	var args []string
	if json.Unmarshal([]byte(text), &args) == nil {
		return args
	}
	return []string{"/bin/sh", "-c", text}
}

// list reads a JSON array or words.
func list(text string) []string {
	var l []string
	if json.Unmarshal([]byte(text), &l) == nil {
		return l
	}
	return strings.Fields(text)
}

// setEnv replaces a variable in its place or appends it.
func setEnv(env []string, k, v string) []string {
	out := slices.Clone(env)
	for i, kv := range out {
		if name, _, _ := strings.Cut(kv, "="); name == k {
			out[i] = k + "=" + v
			return out
		}
	}
	return append(out, k+"="+v)
}

// expose adds ports: 80, 53/udp, 8000-8010/tcp.
func expose(c *ocispec.ImageConfig, text string) error {
	if c.ExposedPorts == nil {
		c.ExposedPorts = map[string]struct{}{}
	}

	for p := range strings.FieldsSeq(text) {
		ports, proto, ok := strings.Cut(p, "/")
		proto = strings.ToLower(proto)
		if !ok {
			proto = "tcp"
		}
		if proto != "tcp" && proto != "udp" && proto != "sctp" {
			return fmt.Errorf("invalid proto: %s: %w", proto, errdefs.ErrInvalidArgument)
		}

		from, to, isRange := strings.Cut(ports, "-")
		if !isRange {
			to = from
		}

		first, err1 := strconv.ParseUint(from, 10, 16)
		last, err2 := strconv.ParseUint(to, 10, 16)
		if err1 != nil || err2 != nil || first == 0 || last < first {
			return fmt.Errorf("invalid containerPort: %s: %w", ports, errdefs.ErrInvalidArgument)
		}

		for n := first; n <= last; n++ {
			c.ExposedPorts[fmt.Sprintf("%d/%s", n, proto)] = struct{}{}
		}
	}
	return nil
}
