package server

import (
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// anyMethod in a route stands for all methods.
const anyMethod = "*"

// findRoute returns the first route that matches, and the value of its wildcard. It returns nil if no route matches.
func findRoute(routes []router.Route, method string, segments []string) (*router.Route, string) {
	for i := range routes {
		route := &routes[i]
		if route.Method != method && route.Method != anyMethod {
			continue
		}
		if name, ok := matchPattern(route.Pattern, segments); ok {
			return route, name
		}
	}
	return nil, ""
}

// matchPattern reports whether a path's segments match pattern, and returns the wildcard's value.
//
// In a pattern, {name} matches one segment and {name...} one or more, at any position. http.ServeMux cannot express that,
// but image names contain slashes and precede a verb.
func matchPattern(pattern string, segments []string) (name string, ok bool) {
	parts := strings.Split(strings.Trim(pattern, "/"), "/")
	for i, part := range parts {
		switch {
		case i >= len(segments):
			return "", false
		case strings.HasSuffix(part, "...}"):
			// The wildcard takes all segments that the literal rest of the pattern does not need.
			rest := parts[i+1:]
			end := len(segments) - len(rest)
			if end <= i {
				return "", false
			}
			return strings.Join(segments[i:end], "/"), slices.Equal(rest, segments[end:])
		case strings.HasPrefix(part, "{"):
			name = segments[i]
		case part != segments[i]:
			return "", false
		}
	}
	return name, len(parts) == len(segments)
}

// splitPath splits a URL's path into its API version ("" if it has none) and the segments that follow.
func splitPath(urlPath string) (version string, segments []string) {
	// Ignore repeated slashes: clients request /containers//web/json, because container names begin with a slash.
	segments = strings.Split(strings.Trim(path.Clean("/"+urlPath), "/"), "/")

	number, hasPrefix := strings.CutPrefix(segments[0], "v")
	isVersion := hasPrefix && number != "" && strings.Trim(number, "0123456789.") == ""
	if isVersion {
		return number, segments[1:]
	}
	return "", segments
}
