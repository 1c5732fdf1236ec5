// Package filters evaluates the filters of docker's list, prune and events requests.
package filters

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Set is the Engine API's filters parameter, a set of values for each key. Every key must match; a key without values
// matches everything.
type Set map[string]map[string]bool

// Only returns docker's error if f has a key other than keys.
func (f Set) Only(keys ...string) error {
	for k := range f {
		if !slices.Contains(keys, k) {
			return fmt.Errorf("invalid filter '%s': %w", k, errdefs.ErrInvalidArgument)
		}
	}
	return nil
}

// Any reports whether fits accepts any value of key.
func (f Set) Any(key string, fits func(v string) bool) bool {
	if len(f[key]) == 0 {
		return true
	}
	for v := range f[key] {
		if fits(v) {
			return true
		}
	}
	return false
}

// Is reports whether any value of key equals value.
func (f Set) Is(key, value string) bool {
	return f.Any(key, func(v string) bool { return v == value })
}

// Begins reports whether any value of key is a prefix of any of the strings.
func (f Set) Begins(key string, of ...string) bool {
	return f.Any(key, func(v string) bool {
		return slices.ContainsFunc(of, func(s string) bool { return strings.HasPrefix(s, v) })
	})
}

// Named reports whether any value of key matches any of names, as a substring or a regular expression.
func (f Set) Named(key string, names ...string) bool {
	return f.Any(key, func(v string) bool {
		if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, v) }) {
			return true
		}
		// A deploy asks for hundreds of volumes by name, and each value would be compiled for each volume.
		if isLiteral := regexp.QuoteMeta(v) == v; isLiteral {
			return false
		}
		re, err := regexp.Compile(v)
		return err == nil && slices.ContainsFunc(names, re.MatchString)
	})
}

// Labels reports whether have matches every value of key. A value is "label" or "label=value".
func (f Set) Labels(key string, have map[string]string) bool {
	for l := range f[key] {
		k, v, pair := strings.Cut(l, "=")
		got, ok := have[k]
		if !ok || (pair && got != v) {
			return false
		}
	}
	return true
}

// Prunes reports whether labels match all "label" filters and not all "label!" filters.
func (f Set) Prunes(labels map[string]string) bool {
	return f.Labels("label", labels) && (len(f["label!"]) == 0 || !f.Labels("label!", labels))
}

// Bool parses a boolean filter. It returns nil if key is absent.
func (f Set) Bool(key string) (*bool, error) {
	var out *bool
	for s := range f[key] {
		v := s == "1" || s == "true"
		isValid := v || s == "0" || s == "false"
		contradictsEarlier := out != nil && *out != v
		if !isValid || contradictsEarlier {
			return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("invalid filter '%s=%s'", key, s))
		}
		out = &v
	}
	return out, nil
}

// BoolOr is like Bool, but returns otherwise if key is absent.
func (f Set) BoolOr(key string, otherwise bool) (bool, error) {
	v, err := f.Bool(key)
	if v == nil {
		return otherwise, err
	}
	return *v, err
}
