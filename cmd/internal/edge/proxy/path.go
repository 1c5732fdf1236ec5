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

// matchRoute returns the first of the routes that matches an escaped request path, and the path to send to the
// upstream. The routes are in order of precedence.
//
// Applications split a path into segments in different ways: some decode %2F, some treat a backslash as a slash, and
// some drop ";parameters". So where the path selects the route, the strictest and the loosest reading must select the
// same route, and neither may contain "." or "..". Otherwise matchRoute returns errAmbiguousPath.
func matchRoute(routes []*route, path string) (*route, string, error) {
	if len(routes) == 0 {
		return nil, "", errNoRoute
	}
	if len(routes[0].segments) == 0 {
		// The first route matches every path, however the path is read.
		return routes[0], path, nil
	}

	loose := looseSegments(path)
	if slices.Contains(loose, ".") || slices.Contains(loose, "..") {
		return nil, "", errAmbiguousPath
	}

	for _, r := range routes {
		if rest, matchesStrictly := cutSegments(path, r.segments); matchesStrictly {
			return r, r.upstreamPath(rest), nil
		}
		matchesLoosely := len(loose) >= len(r.segments) && slices.Equal(loose[:len(r.segments)], r.segments)
		if matchesLoosely {
			return nil, "", errAmbiguousPath
		}
	}
	return nil, "", errNoRoute
}

// upstreamPath returns the path to send to the upstream, given the rest of the request path after the route's prefix.
func (r *route) upstreamPath(rest string) string {
	switch {
	case r.Strip && rest == "":
		return "/"
	case r.Strip || len(r.segments) == 0:
		return rest
	}
	// Use the route's spelling of the prefix: an application could read the client's "//api/x" as host "api" and path "/x".
	return escape(r.Path, pathBytes) + rest
}

// segmentsOf returns the decoded segments of a route's path.
func segmentsOf(path string) []string {
	segments := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	for i, s := range segments {
		segments[i] = unescape(s)
	}
	return segments
}

// cutSegments removes the given leading segments from an escaped path, and reports whether the path began with them.
// This is the strict reading, in which only a literal slash separates segments.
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

// looseSegments splits an escaped path by the loosest reading: decoded first, also at backslashes, and without ";parameters".
func looseSegments(path string) []string {
	var segments []string
	for s := range strings.FieldsFuncSeq(unescape(path), func(r rune) bool { return r == '/' || r == '\\' }) {
		if s, _, _ = strings.Cut(s, ";"); s != "" {
			segments = append(segments, s)
		}
	}
	return segments
}

// unescape decodes percent escapes. It returns malformed text unchanged.
func unescape(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}

// The bytes that may appear unescaped. If a path contained any other byte, net/url would encode the whole path anew,
// which turns %2F into a slash.
const (
	pathBytes  = letters + digits + "/%-._~!$&'()*+,;=:@[]"
	queryBytes = pathBytes + "?\"<>\\^`{|}"
)

// escapedPath returns a URL's path, and preserves the escapes that the client chose.
func escapedPath(u *url.URL) string {
	switch {
	case u.RawPath != "":
		return escape(u.RawPath, pathBytes)
	case u.Path == "" && u.Opaque == "":
		return "/"
	}
	return u.EscapedPath()
}

// escape percent-encodes every byte of text that is not in allowed.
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
