package composefile

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/template"
)

// origins tells mounts of the project's own files from mounts of a machine's. The loader would make both absolute.
type origins struct {
	dir, pwd string
	fromPWD  []string // the values that have ${PWD} in them: ${PWD}/data is a long way to write ./data
	onLookup func(name string)
	expanded expansion
}

// substitute fills in variables as the loader does.
func (o *origins) substitute(text string, lookup template.Mapping) (string, error) {
	var used bool
	out, err := substitute(text, o.expanded.bounded(func(name string) (string, bool) {
		used = used || name == "PWD"
		o.onLookup(name)
		return lookup(name)
	}))

	if used {
		o.fromPWD = append(o.fromPWD, out)
	}
	return out, err
}

// usesPWD reports whether a mount's source was written with ${PWD}, by itself or as SOURCE:TARGET.
func (o *origins) usesPWD(source string) bool {
	return slices.ContainsFunc(o.fromPWD, func(text string) bool {
		drive := filepath.VolumeName(text)
		first, _, _ := strings.Cut(text[len(drive):], ":")
		return filepath.Clean(drive+first) == filepath.Clean(source)
	})
}

// resolve makes the paths in a loaded tree absolute, except the relative sources of mounts. The loader has already rebased
// those of included and extended files.
func (o *origins) resolve(tree map[string]any) error {
	var restore []func()
	keep := func(in map[string]any, key string) {
		if source, ok := o.relative(in[key]); ok {
			restore = append(restore, func() { in[key] = source })
		}
	}

	containers := slices.Collect(maps.Values(mapping(tree["jobs"])))
	for _, s := range mapping(tree["services"]) {
		hooks, _ := mapping(s)["pre_start"].([]any)
		containers = append(append(containers, s), hooks...)
	}
	for _, s := range containers {
		mounts, _ := mapping(s)["volumes"].([]any)
		for _, m := range mounts {
			if m := mapping(m); m["type"] == "bind" {
				keep(m, "source")
			}
		}
	}
	for _, v := range mapping(tree["volumes"]) {
		options := mapping(mapping(v)["driver_opts"])
		if flags, _ := options["o"].(string); binds(flags) {
			keep(options, "device")
		}
	}

	err := paths.ResolveRelativePaths(tree, o.dir, nil)
	for _, f := range restore {
		f()
	}
	return err
}

// relative returns a source as a path from the project's folder, if it was written as one.
func (o *origins) relative(value any) (string, bool) {
	source, _ := value.(string)
	switch {
	case source == "" || source[0] == '~':
		return "", false
	case !absolute(source):
		source = filepath.Join(o.dir, source)
	case !o.usesPWD(source) || !within(filepath.Clean(source), o.pwd):
		return "", false
	}

	rel, err := filepath.Rel(o.dir, source)
	return filepath.ToSlash(rel), err == nil
}

func mapping(value any) map[string]any {
	m, _ := value.(map[string]any)
	return m
}

// absolute reports whether a path is absolute on a host or on this client.
func absolute(p string) bool { return path.IsAbs(p) || paths.IsWindowsAbs(p) }

// within reports whether a clean, absolute path is dir or lies below it.
func within(p, dir string) bool {
	return strings.HasPrefix(filepath.ToSlash(p)+"/", strings.TrimSuffix(filepath.ToSlash(dir), "/")+"/")
}
