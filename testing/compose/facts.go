package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// facts are the observations of one engine after one event. A key is a subject and a property, as in "db-1 state". The subject is
// a replica, a service, or "command".
type facts map[string]string

func (f facts) set(subject, property string, value any) { f[subject+" "+property] = fmt.Sprint(value) }

// since lists the facts that differ from earlier ones.
func (f facts) since(earlier facts) string {
	var changed []string
	for _, key := range slices.Sorted(maps.Keys(f)) {
		if f[key] != earlier[key] {
			changed = append(changed, key+": "+f[key])
		}
	}
	return strings.Join(changed, "; ")
}

// difference is a fact on which the engines disagree.
type difference struct{ key, docker, ours string }

func (d difference) String() string {
	return fmt.Sprintf("%s: Docker %q, minictl %q", d.key, d.docker, d.ours)
}

// compare returns the differences, and how many facts it has compared. A fact that only one engine has is left out, since it
// follows from another difference: only a container that exists has an ID, and only one that has exited has an exit code.
func compare(docker, ours facts) (found []difference, compared int) {
	for _, key := range slices.Sorted(maps.Keys(docker)) {
		value, both := ours[key]
		if !both {
			continue
		}

		compared++
		if !agree(key, docker[key], value) {
			found = append(found, difference{key, docker[key], value})
		}
	}
	return found, compared
}

// restartCount returns the fact about a RestartCount, such as "3 (+1)".
func restartCount(before, now int) string { return fmt.Sprintf("%d (%+d)", now, now-before) }

// agree reports whether two values of a fact are alike. Counts that an earlier event has set apart need only change alike.
func agree(key, docker, ours string) bool {
	if !strings.HasSuffix(key, " RestartCount") {
		return docker == ours
	}

	dockerCount, dockerChange, _ := strings.Cut(docker, " ")
	ourCount, ourChange, _ := strings.Cut(ours, " ")
	return dockerCount == ourCount || dockerChange == ourChange
}
