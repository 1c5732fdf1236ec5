package composefile

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// dropBuild leaves a service to its image if there is nothing to build that from. Projects publish one file for their
// developers and their users, and compose pulls before it builds.
func (p *Project) dropBuild(s *types.ServiceConfig) {
	b := s.Build
	if b == nil || s.Image == "" || s.PullPolicy == types.PullPolicyBuild || b.DockerfileInline != "" || !filepath.IsAbs(b.Context) {
		return
	}

	file := dockerfile(b)
	for _, name := range []string{file, filepath.Join(filepath.Dir(file), strings.ToLower(filepath.Base(file)))} {
		if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return
		}
	}

	s.Build = nil
	p.missingDockerfiles[s.Name] = p.shown(file)
	p.Warnings = append(p.Warnings, fmt.Sprintf("%s does not exist, so %s runs the image %s without a build", p.shown(file), s.Name, s.Image))
}

// addBuilds adds the services' builds, each after those that it uses. These may be of a profile that is off.
func (t *translation) addBuilds(active []*service) {
	finished := map[string]bool{} // false while it is being visited

	var visit func(s *types.ServiceConfig)
	visit = func(s *types.ServiceConfig) {
		if done, begun := finished[s.Name]; begun || s.Build == nil {
			if begun && !done {
				t.reporterFor(s.Name).refuse("build.additional_contexts", "its image is built from itself, directly or through others: remove one context")
			}
			return
		}

		finished[s.Name] = false
		for _, context := range sorted(s.Build.AdditionalContexts) {
			if base := t.baseOf(context); base != nil {
				visit(base)
			}
		}
		builder := buildTranslator{given: s, project: t.Project, report: t.reporterFor(s.Name)}
		finished[s.Name], t.app.Builds = true, append(t.app.Builds, builder.build())
	}

	for _, s := range active {
		visit(&s.ServiceConfig)
	}
}

// baseOf returns the service that a build's context names, or nil.
func (p *Project) baseOf(context string) *types.ServiceConfig {
	if name, ok := strings.CutPrefix(context, types.ServicePrefix); ok {
		return new(p.model.AllServices()[name])
	}
	return nil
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

// buildTranslator translates the build section of a service.
type buildTranslator struct {
	given   *types.ServiceConfig
	project *Project

	report reporter
}

// build translates the build section.
func (tr *buildTranslator) build() Build {
	b := tr.given.Build
	image := ImageOf(tr.project.Name, *tr.given)

	var f flags
	f.add("-t", appendNew([]string{image}, b.Tags...)...)
	f.add("-f", dockerfile(b))
	f.add("--target", b.Target)
	f.add("--network", b.Network)
	f.add("--platform", tr.buildPlatform())
	f.add("--cache-from", tr.caches(b.CacheFrom)...)
	f.add("--cache-to", tr.caches(b.CacheTo)...)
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

	f.add("--build-context", tr.buildContexts()...)
	secrets, env := tr.buildSecrets()
	f.add("--secret", secrets...)
	return Build{Service: tr.project.fullName(tr.given.Name), Image: image, Args: append(f, b.Context), Dockerfile: b.DockerfileInline, Env: env}
}

var cacheType = regexp.MustCompile(`(?:^|,)type=([^,]*)`)

// caches leaves out the kinds of cache that the builder lacks, as compose's specification asks.
func (tr *buildTranslator) caches(given []string) (out []string) {
	for _, c := range given {
		if m := cacheType.FindStringSubmatch(c); m != nil && !slices.Contains([]string{"registry", "local", "inline"}, m[1]) {
			tr.report.note("%s is built without its cache of type %s, which is not supported", tr.given.Name, m[1])
			continue
		}
		out = append(out, c)
	}
	return out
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
func (tr *buildTranslator) buildPlatform() string {
	if platformOf(tr.project, tr.given) == "" && len(tr.given.Build.Platforms) == 1 {
		return tr.given.Build.Platforms[0]
	}
	return platformOf(tr.project, tr.given)
}

func (tr *buildTranslator) buildContexts() (out []string) {
	for name, context := range sorted(tr.given.Build.AdditionalContexts) {
		if base := tr.project.baseOf(context); base != nil {
			context = "docker-image://" + ImageOf(tr.project.Name, *base)
		}
		out = append(out, name+"="+context)
	}
	return out
}

// buildSecrets returns the values of --secret, and the variables that they name.
func (tr *buildTranslator) buildSecrets() (out, env []string) {
	for _, r := range tr.given.Build.Secrets {
		declared, id := tr.project.model.Secrets[r.Source], "id="+cmp.Or(r.Target, r.Source)
		_, set := tr.project.model.Environment[declared.Environment]

		switch {
		case declared.File != "":
			out = append(out, csvLine(id, "src="+declared.File))
		case declared.Environment == "":
			tr.report.refuse("build.secrets", "%s is external, and a build cannot read the cluster's secrets: give it a file or environment", r.Source)
		case set || declared.Content != "":
			out = append(out, csvLine(id, "env="+declared.Environment))
			env = append(env, declared.Environment+"="+declared.Content)
		default:
			tr.report.problems.refuse([]string{secrets, r.Source, "environment"}, "%s is not set: export it, or add it to .env", declared.Environment)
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
