package control

import (
	"strings"
)

// find resolves ref as a full ID, then as a full name, then as an ID prefix.
func find[T any](noun string, all []T, ref string, id, name func(T) string) (found T, err error) {
	for _, fits := range []func(T) bool{
		func(v T) bool { return id(v) == ref },
		func(v T) bool { return name(v) == ref },
		func(v T) bool { return strings.HasPrefix(id(v), ref) },
	} {
		var matches []T
		for _, v := range all {
			if fits(v) {
				matches = append(matches, v)
			}
		}
		switch len(matches) {
		case 0:
		case 1:
			return matches[0], nil
		default:
			return found, invalid("%s %s is ambiguous (%d matches found)", noun, ref, len(matches))
		}
	}
	return found, notFound(noun, ref)
}
