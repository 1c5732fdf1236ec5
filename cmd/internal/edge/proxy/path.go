package proxy

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

var (
	errNoRoute       = errors.New("no route")
	errAmbiguousPath = errors.New("the path can be read in two ways")
)

// matchRoute returns the first route that has an escaped path, and the path for its replica.
//
// Applications differ in what they take for a segment: some decode %2F, some know the backslash, some drop ";parameters". Where the
// path decides, it must therefore lead to one route by the strictest reading and by the loosest, and have no dot segment in either.
func matchRoute(routes []*route, path string) (*route, string, error) {
	if len(routes) == 0 {
		return nil, "", errNoRoute
	}
	if len(routes[0].segments) == 0 {
		return routes[0], path, nil
	}

	loose := looseSegments(path)
	if slices.Contains(loose, ".") || slices.Contains(loose, "..") {
		return nil, "", errAmbiguousPath
	}

	for _, r := range routes {
		rest, ok := cutSegments(path, r.segments)
		switch {
		case ok && r.Strip && rest == "":
			return r, "/", nil
		case ok && r.Strip:
			return r, rest, nil
		case ok && len(r.segments) > 0: // in the route's spelling: "//api/x" would be taken for a host and "/x"
			return r, escape(r.Path, pathBytes) + rest, nil
		case ok:
			return r, path, nil
		case len(loose) >= len(r.segments) && slices.Equal(loose[:len(r.segments)], r.segments):
			return nil, "", errAmbiguousPath
		}
	}
	return nil, "", errNoRoute
}

// segmentsOf returns the decoded segments of a route's path.
func segmentsOf(path string) []string {
	segments := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	for i, s := range segments {
		segments[i] = unescape(s)
	}
	return segments
}

// cutSegments returns what follows the segments in an escaped path, if that begins with them.
func cutSegments(path string, segments []string) (rest string, ok bool) {
	for _, want := range segments {
		path = strings.TrimLeft(path, "/")
		segment, _, _ := strings.Cut(path, "/")
		if unescape(segment) != want {
			return "", false
		}
		path = path[len(segment):]
	}
	return path, true
}

func looseSegments(path string) []string {
	var segments []string
	for s := range strings.FieldsFuncSeq(unescape(path), func(r rune) bool { return r == '/' || r == '\\' }) {
		if s, _, _ = strings.Cut(s, ";"); s != "" {
			segments = append(segments, s)
		}
	}
	return segments
}

func unescape(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}

// What may stand for itself. With any other byte in a path, net/url would escape that anew, and turn %2F into a slash.
const (
	pathBytes  = letters + digits + "/%-._~!$&'()*+,;=:@[]"
	queryBytes = pathBytes + "?\"<>\\^`{|}"
)

// escapedPath returns a URL's path with the client's own escapes.
func escapedPath(u *url.URL) string {
	switch {
	case u.RawPath != "":
		return escape(u.RawPath, pathBytes)
	case u.Path == "" && u.Opaque == "":
		return "/"
	}
	return u.EscapedPath()
}

func escape(text, allowed string) string {
	if consistsOf(text, allowed) {
		return text
	}

	var escaped []byte
	for _, b := range []byte(text) {
		if strings.IndexByte(allowed, b) >= 0 {
			escaped = append(escaped, b)
		} else {
			escaped = fmt.Appendf(escaped, "%%%02X", b)
		}
	}
	return string(escaped)
}
