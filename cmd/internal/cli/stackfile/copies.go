package stackfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/cli/compose/schema"
	"github.com/moby/moby/client/pkg/versions"

	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// Copies returns the schedules that the volumes' x-copies ask for, which the loader passes over. Its error lists all mistakes.
func (s *Stack) Copies(stack string) (wishes []xcopies.Wish, err error) {
	declared, keys := map[string]node{}, map[string]node{}
	for _, f := range s.files {
		top, _ := f.expanded.value.(map[string]any)
		for _, n := range f.expanded.find("volumes.*") {
			declared[n.key] = n // as in the loader, the last replaces the others
		}

		for _, n := range f.expanded.find("volumes.*." + xcopies.Key) {
			keys[n.parent.key] = n
			if versions.LessThan(schema.Version(top), "3.7") {
				return nil, fmt.Errorf("%s: %s needs version 3.7 or later: remove the file's version line", f.name, n.path)
			}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if xcopies.IsOff(keys[key].value) {
			continue // see Exclusions
		}
		v := declared[key]
		wish, problems := xcopies.Read(xcopies.Volume{
			Name: objectName(stack, v), Type: v.textAt("driver_opts.type"), Unused: !s.mounts(key), Value: keys[key].value,
		})

		for _, p := range problems {
			err = errors.Join(err, fmt.Errorf("%s.%s: %s", v.path, strings.Join(p.Path, "."), p.Text))
		}
		wishes = append(wishes, wish)
	}
	return wishes, err
}

// Exclusions returns the targets of the mounts with x-copies: false, which may stand on their volumes, by the services' names in a stack.
func (s *Stack) Exclusions(stack string) map[string][]string {
	isOff := map[string]bool{}
	for _, n := range s.find("volumes.*." + xcopies.Key) {
		isOff[n.parent.key] = xcopies.IsOff(n.value)
	}

	targets := map[string][]string{}
	for _, m := range s.find("services.*.volumes.*") {
		source, target := m.textAt("source"), m.textAt("target")
		if short := strings.Split(m.text(), ":"); len(short) > 1 {
			source, target = short[0], short[1]
		}
		if isOff[source] || slices.ContainsFunc(m.find(xcopies.Key), isCopiesOff) {
			name := stack + "_" + m.parent.parent.key
			targets[name] = append(targets[name], target)
		}
	}
	return targets
}

func isCopiesOff(n node) bool { return n.key == xcopies.Key && xcopies.IsOff(n.value) }

// objectName returns the name that the loader gives a volume or a secret.
func objectName(stack string, v node) string {
	name := stack + "_" + v.key
	if v.has("external") {
		name = v.key
	}
	return cmp.Or(v.textAt("name"), v.textAt("external.name"), name)
}

// mounts reports whether a service mounts a volume.
func (s *Stack) mounts(volume string) bool {
	return slices.ContainsFunc(s.find("services.*.volumes.*"), func(m node) bool {
		return strings.HasPrefix(m.text(), volume+":") || m.textAt("source") == volume
	})
}

func likeCopies(n node) bool { return xcopies.Resembles(n.key) }

func likeCopiesButNotOff(n node) bool { return likeCopies(n) && !isCopiesOff(n) }

func misspeltCopies(n node) bool { return likeCopies(n) && len(n.parent.find(xcopies.Key)) == 0 }
