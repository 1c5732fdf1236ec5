package stackfile

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// node is a place in a YAML document.
type node struct {
	path   string // services.web.ports.0
	key    string // the last part of path
	value  any
	parent *node
}

// children returns the entries of a mapping or a list, in a stable order.
func (n node) children() (out []node) {
	add := func(key string, value any) {
		out = append(out, node{strings.TrimPrefix(n.path+"."+key, "."), key, value, &n})
	}

	switch v := n.value.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			add(key, v[key])
		}
	case []any:
		for i, item := range v {
			add(strconv.Itoa(i), item)
		}
	}
	return out
}

// find returns the nodes below n that match a dotted pattern. Each part is * or a list of keys such as a|b.
func (n node) find(pattern string) (found []node) {
	if pattern == "" {
		return []node{n}
	}

	first, rest, _ := strings.Cut(pattern, ".")
	for _, c := range n.children() {
		if first == "*" || slices.Contains(strings.Split(first, "|"), c.key) {
			found = append(found, c.find(rest)...)
		}
	}
	return found
}

// has reports whether something other than false matches the pattern.
func (n node) has(pattern string) bool {
	return slices.ContainsFunc(n.find(pattern), func(c node) bool { return c.value != false && c.value != "false" })
}

// text returns the value if it is a string.
func (n node) text() string {
	s, _ := n.value.(string)
	return s
}

// textAt returns the string that matches a pattern, or "".
func (n node) textAt(pattern string) string {
	if found := n.find(pattern); len(found) > 0 {
		return found[0].text()
	}
	return ""
}

// texts returns all strings at and below n.
func (n node) texts() (out []node) {
	if n.text() != "" {
		return []node{n}
	}
	for _, c := range n.children() {
		out = append(out, c.texts()...)
	}
	return out
}

// listed reports whether n is an item of a list.
func (n node) listed() bool {
	_, ok := n.parent.value.([]any)
	return ok
}

// keys returns the keys that lead to n, without the numbers of list items.
func (n node) keys() []string {
	switch {
	case n.parent == nil:
		return nil
	case n.listed():
		return n.parent.keys()
	}
	return append(n.parent.keys(), n.key)
}

// labels returns a mapping, or a list of KEY=VALUE, as a map.
func (n node) labels() map[string]string {
	labels := map[string]string{}
	for _, c := range n.children() {
		if c.listed() {
			key, value, _ := strings.Cut(c.text(), "=")
			labels[key] = value
		} else if c.value != nil {
			labels[c.key] = fmt.Sprint(c.value)
		} else {
			labels[c.key] = ""
		}
	}
	return labels
}
