package compose

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// builtFrom returns the services whose images the service's build uses.
func (s *service) builtFrom() (names []string) {
	for _, context := range sorted(value(s.Build).AdditionalContexts) {
		if name, ok := strings.CutPrefix(context, types.ServicePrefix); ok {
			names = append(names, name)
		}
	}
	return names
}

// flags collects the arguments of minictl build.
type flags []string

// add adds a flag once for each value that is not empty.
func (f *flags) add(name string, values ...string) {
	for _, v := range values {
		if v != "" {
			*f = append(*f, name, v)
		}
	}
}

func (f *flags) addIf(on bool, name string) {
	if on {
		*f = append(*f, name)
	}
}

// build translates the build section.
func (s *service) build() *Build {
	b := s.Build
	if b == nil {
		return nil
	}

	var f flags
	f.add("-t", appendNew([]string{s.image()}, b.Tags...)...)
	f.add("-f", dockerfile(b))
	f.add("--target", b.Target)
	f.add("--network", b.Network)
	f.add("--platform", s.buildPlatform())
	f.add("--cache-from", b.CacheFrom...)
	f.add("--cache-to", b.CacheTo...)
	f.add("--no-cache-filter", b.NoCacheFilter...)
	f.add("--add-host", slices.Sorted(slices.Values(b.ExtraHosts.AsList(":")))...)
	f.add("--allow", b.Entitlements...)
	f.addIf(b.NoCache, "--no-cache")
	f.addIf(b.Pull, "--pull")
	if b.ShmSize != 0 {
		f.add("--shm-size", strconv.FormatInt(int64(b.ShmSize), 10))
	}

	for name, v := range sorted(b.Args.ToMapping()) {
		f.add("--build-arg", name+"="+v)
	}
	for name, v := range sorted(b.Labels) {
		f.add("--label", name+"="+v)
	}
	for _, u := range ulimits(b.Ulimits) {
		f.add("--ulimit", fmt.Sprintf("%s=%d:%d", u.Name, u.Soft, u.Hard))
	}
	for _, key := range slices.SortedFunc(slices.Values(b.SSH), func(a, b types.SSHKey) int { return cmp.Compare(a.ID, b.ID) }) {
		f.add("--ssh", strings.TrimSuffix(key.ID+"="+key.Path, "="))
	}

	f.add("--build-context", s.buildContexts()...)
	secrets, env := s.buildSecrets()
	f.add("--secret", secrets...)
	return &Build{Args: append(f, b.Context), Dockerfile: b.DockerfileInline, Env: env}
}

// dockerfile returns the value of -f. Compose's is relative to the context, and the flag's to the working directory.
func dockerfile(b *types.BuildConfig) string {
	switch {
	case b.DockerfileInline != "":
		return "-"
	case b.Dockerfile == "" || filepath.IsAbs(b.Dockerfile) || !filepath.IsAbs(b.Context):
		return b.Dockerfile
	}
	return filepath.Join(b.Context, b.Dockerfile)
}

// buildPlatform chooses one platform, as compose up does. Of several, the builder takes its own.
func (s *service) buildPlatform() string {
	if s.platform() == "" && len(s.Build.Platforms) == 1 {
		return s.Build.Platforms[0]
	}
	return s.platform()
}

func (s *service) buildContexts() (out []string) {
	for name, context := range sorted(s.Build.AdditionalContexts) {
		if from, ok := strings.CutPrefix(context, types.ServicePrefix); ok {
			base := s.t.services[from]
			if base == nil {
				s.refuse("build.additional_contexts", "%s is in a profile that is off, so it is not built: give it scale: 0 instead", from)
				continue
			}
			context = "docker-image://" + base.image()
		}
		out = append(out, name+"="+context)
	}
	return out
}

// buildSecrets returns the values of --secret, and the variables that they name.
func (s *service) buildSecrets() (out, env []string) {
	for _, r := range s.Build.Secrets {
		declared, id := s.t.model.Secrets[r.Source], "id="+cmp.Or(r.Target, r.Source)
		_, set := s.t.model.Environment[declared.Environment]

		switch {
		case declared.File != "":
			out = append(out, csvLine(id, "src="+declared.File))
		case declared.Environment == "":
			s.refuse("build.secrets", "%s is external, and a build cannot read the cluster's secrets: give it a file or environment", r.Source)
		case set || declared.Content != "":
			out = append(out, csvLine(id, "env="+declared.Environment))
			env = append(env, declared.Environment+"="+declared.Content)
		default:
			s.t.refuse([]string{secrets, r.Source, "environment"}, "%s is not set: export it, or add it to .env", declared.Environment)
		}
	}
	return out, env
}

// csvLine joins the parts of a flag's value, which buildx reads as CSV.
func csvLine(parts ...string) string {
	var line strings.Builder
	_ = csv.NewWriter(&line).WriteAll([][]string{parts}) // a Builder does not fail
	return strings.TrimSuffix(line.String(), "\n")
}
