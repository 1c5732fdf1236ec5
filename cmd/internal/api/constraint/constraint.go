// Package constraint reads placement constraints, and tells whether a node meets them.
package constraint

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/containerd/platforms"
	"github.com/moby/moby/api/types/swarm"
)

// Prefixes of constraint keys that name a label.
const (
	nodeLabels   = "node.labels."
	engineLabels = "engine.labels."
)

// Constraint is a condition that a node must meet to run a service's tasks.
type Constraint struct {
	key   string
	equal bool
	value string
}

// Parse reads constraints as users write them: KEY==VALUE, KEY!=VALUE. Its errors are docker's.
func Parse(exprs []string) ([]Constraint, error) {
	var out []Constraint
	for _, e := range exprs {
		key, value, equal := strings.Cut(e, "==")
		if !equal {
			var found bool
			if key, value, found = strings.Cut(e, "!="); !found {
				return nil, errors.New("constraint expected one operator from ==, !=")
			}
		}

		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if !validKey(key) {
			return nil, fmt.Errorf("key '%s' is invalid", key)
		}
		if value == "" || !within(value, ":-_ \t\n\f\r.*()?+[]\\^$|/") {
			return nil, fmt.Errorf("value '%s' is invalid", value)
		}
		out = append(out, Constraint{key, equal, value})
	}
	return out, nil
}

func validKey(key string) bool {
	return len(key) > 1 && !strings.ContainsRune("0123456789-.", rune(key[0])) && within(key, "-_.")
}

// within reports whether s consists of letters, digits and the characters in allowed.
func within(s, allowed string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return !alphanumeric(r) && !strings.ContainsRune(allowed, r) })
}

func alphanumeric(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
}

// Meets reports whether the node satisfies all constraints. It ignores an invalid list, which the API rejects.
func Meets(constraints []string, n swarm.Node) bool {
	parsed, err := Parse(constraints)
	if err != nil {
		return true
	}
	for _, c := range parsed {
		if !c.met(n) {
			return false
		}
	}
	return true
}

func (c Constraint) met(n swarm.Node) bool {
	if label := LabelOf(c.key); label != nil {
		return c.is(label(n))
	}

	switch strings.ToLower(c.key) {
	case "node.id":
		return c.is(n.ID)
	case "node.hostname":
		return c.is(n.Description.Hostname)
	case "node.ip":
		return c.contains(n.Status.Addr)
	case "node.role":
		return c.is(string(n.Spec.Role))
	case "node.platform.os":
		return c.is(n.Description.Platform.OS)
	case "node.platform.arch":
		c.value = architecture(c.value)
		return c.is(architecture(n.Description.Platform.Architecture))
	}
	return false // as in docker, an unknown key matches no node
}

func (c Constraint) is(value string) bool { return strings.EqualFold(c.value, value) == c.equal }

// contains compares an address with the constraint's, or with its subnet.
func (c Constraint) contains(addr string) bool {
	ip, _ := netip.ParseAddr(addr)
	if want, err := netip.ParseAddr(c.value); err == nil {
		return (want.Unmap() == ip.Unmap()) == c.equal
	}
	if subnet, err := netip.ParsePrefix(c.value); err == nil {
		return subnet.Contains(ip.Unmap()) == c.equal
	}
	return false
}

// architecture gives uname's and Go's names for an architecture one form.
func architecture(name string) string {
	return platforms.Normalize(platforms.Platform{Architecture: name}).Architecture
}

// LabelOf returns a function that reads the label named by key, or nil if key is not a label. Only the prefix is
// case-insensitive.
func LabelOf(key string) func(swarm.Node) string {
	if name, ok := cutPrefixFold(key, nodeLabels); ok {
		return func(n swarm.Node) string { return n.Spec.Labels[name] }
	}
	if name, ok := cutPrefixFold(key, engineLabels); ok {
		return func(n swarm.Node) string { return n.Description.Engine.Labels[name] }
	}
	return nil
}

func cutPrefixFold(s, prefix string) (rest string, ok bool) {
	if len(s) <= len(prefix) || !strings.EqualFold(s[:len(prefix)], prefix) {
		return "", false
	}
	return s[len(prefix):], true
}
