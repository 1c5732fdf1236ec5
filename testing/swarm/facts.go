package swarm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// facts is what a cluster shows: a sorted set of values for each path, such as task[web].Status.State. The replicas of a
// service share their paths, because neither engine promises which replica goes where.
type facts map[string][]string

func (f facts) add(path, value string) {
	if i, found := slices.BinarySearch(f[path], value); !found {
		f[path] = slices.Insert(f[path], i, value)
	}
}

// addJSON adds the leaves of a document. Null and an empty list count as absent.
func (f facts) addJSON(path string, doc json.RawMessage) {
	var (
		object map[string]json.RawMessage
		list   []json.RawMessage
		text   string
	)

	switch {
	case string(doc) == "null":
	case doc[0] == '{' && json.Unmarshal(doc, &object) == nil && len(object) > 0:
		for key, value := range object {
			f.addJSON(path+"."+key, value)
		}
	case doc[0] == '[' && json.Unmarshal(doc, &list) == nil:
		for i, value := range list {
			if unordered.MatchString(path) {
				f.addJSON(path+networkKind(value), value)
			} else {
				f.addJSON(path+"["+strconv.Itoa(i)+"]", value)
			}
		}
	case json.Unmarshal(doc, &text) == nil:
		f.add(path, text)
	default:
		f.add(path, string(doc))
	}
}

// unordered matches the lists that docker sorts by random IDs, or builds from maps.
var unordered = regexp.MustCompile(`\.(Env|Networks|NetworksAttachments|VirtualIPs|Ports|Mounts|Ulimits|Aliases|Plugins|MaskedPaths)$`)

var localDriver = regexp.MustCompile(`"Driver(":|State":\{"Name":)"(bridge|macvlan)"`)

// networkKind returns a part of a path for a document about a network other than a user's overlay.
func networkKind(doc json.RawMessage) string {
	switch {
	case bytes.Contains(doc, []byte(`"Ingress":true`)):
		return ".ingress"
	case bytes.Contains(doc, []byte(`"com.docker.swarm.predefined"`)):
		return ".predefined"
	case localDriver.Match(doc):
		return ".perhost"
	}
	return ""
}

// difference is a path at which two clusters disagree, with the values that only one of them has.
type difference struct {
	path        string
	swarm, ours []string
}

func (d difference) String() string {
	return fmt.Sprintf("%s: Swarm %q, minictl %q", d.path, d.swarm, d.ours)
}

var subscript = regexp.MustCompile(`\[[^]]*]`)

// field returns the path without names and indices.
func (d difference) field() string { return subscript.ReplaceAllString(d.path, "") }

func compare(swarm, ours facts) []difference {
	both := facts{}
	maps.Copy(both, swarm)
	maps.Copy(both, ours)

	var found []difference
	for _, path := range slices.Sorted(maps.Keys(both)) {
		if a, b := swarm[path], ours[path]; !slices.Equal(a, b) {
			found = append(found, difference{path, without(a, b), without(b, a)})
		}
	}
	return found
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(v string) bool { return slices.Contains(some, v) })
}

// names maps the IDs of a cluster's objects to their names.
type names map[string]string

var anyID = regexp.MustCompile(`\b([0-9a-f]{64}|[0-9a-z]{25}|[0-9a-f]{12})\b`)

// chosen lists what else a cluster is free to choose.
var chosen = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`2\d{3}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)`), "TIME"},
	{regexp.MustCompile(`\b10\.0\.\d+\.\d+`), "10.0.N.N"},
	{regexp.MustCompile(`\b(10\.77\.\d+)\.([2-9]|\d\d+)\b`), "$1.N"},
	{regexp.MustCompile(`\.\d+\.ID\b`), ".SLOT.ID"},
	{regexp.MustCompile(`\b[3-6]\d{4}\b`), "PORT"},
	{regexp.MustCompile(`\.[0-9a-z]{12}@host\d`), ".ID@HOST"},
}

// neutral rewrites a text so that it reads the same in every cluster.
func (n names) neutral(text string) string {
	text = anyID.ReplaceAllStringFunc(text, func(id string) string {
		if name, ok := n[id]; ok {
			return "ID of " + name
		}
		if strings.HasSuffix(id, "000000000") { // seconds, counted in nanoseconds
			return id
		}
		return "ID"
	})

	for _, c := range chosen {
		text = c.pattern.ReplaceAllString(text, c.with)
	}
	return text
}
