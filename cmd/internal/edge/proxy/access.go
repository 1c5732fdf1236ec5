package proxy

import (
	"cmp"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/basicauth"
	"github.com/minictl/minictl/netdriver/private"
)

// This file enforces the options auth and allow. A route that has either is called restricted.

// maxDecodings is how many layers of percent escapes a path may have on a host name with restricted routes.
const maxDecodings = 4

var errNoPasswords = errors.New("the route's secret is missing or unreadable")

// admit reports whether the request may go on. If not, admit has responded. routes are all those for the request's host name.
func (x *exchange) admit(routes []*route, path string) bool {
	if !slices.ContainsFunc(routes, func(r *route) bool { return r.IsRestricted() }) {
		return true
	}
	// Some frameworks take the path from these headers.
	for key := range x.req.Header {
		if name := strings.ReplaceAll(key, "_", "-"); strings.EqualFold(name, "X-Original-Url") || strings.EqualFold(name, "X-Rewrite-Url") {
			delete(x.req.Header, key)
		}
	}

	restrictions, err := restrictionsFor(x.route, routes, path, x.upstreamPath)
	if err != nil {
		x.writeErrorPage(http.StatusBadRequest, ambiguousPathText)
		return false
	}
	x.isRestricted = len(restrictions) > 0

	// The addresses come first, so that a stranger cannot try passwords.
	for _, r := range restrictions {
		if !x.isAllowed(r) {
			text := "The address " + x.origin.client.String() + " is not allowed here."
			if r.allowsPrivate && private.Contains(x.origin.client) {
				text = "Only private addresses are allowed here, and this request was forwarded for another."
			}
			x.writeErrorPage(http.StatusForbidden, text)
			return false
		}
	}
	for _, r := range restrictions {
		if r.Auth != "" && !x.authenticate(r) {
			return false
		}
	}
	if x.user == "" {
		x.dropLogin(routes)
	}
	return true
}

// dropLogin cleans a request that needs no password, if other routes of its host name do. Their application believes
// X-Forwarded-User, which a trusted CDN passes on from a visitor. And browsers send those routes' password unasked.
func (x *exchange) dropLogin(routes []*route) {
	user, password, hasPassword := x.req.BasicAuth()
	attempt := basicauth.Attempt{Client: x.origin.client, User: user, Password: password}
	for _, r := range routes {
		if r.Auth == "" {
			continue
		}
		delete(x.req.Header, "X-Forwarded-User")
		if hasPassword && x.proxy.passwords.Remembers(x.table.Passwords[r.Auth], attempt) {
			delete(x.req.Header, "Authorization")
		}
	}
}

// restrictionsFor returns the restricted routes whose rules a request must meet. Besides the matched route, those are the routes
// with a path that the application might take the request's path for: /admin also protects /ADMIN, although that matches /.
func restrictionsFor(matched *route, routes []*route, path, upstreamPath string) ([]*route, error) {
	var restrictions []*route
	if matched.IsRestricted() {
		restrictions = append(restrictions, matched)
	}

	// A route hides a wildcard's routes, unless both lead to the same application.
	isRelated := func(r *route) bool {
		hasOtherRules := r.Auth != matched.Auth || r.Allow != matched.Allow
		return r.IsRestricted() && hasOtherRules && (r.Host == matched.Host || r.Service == matched.Service)
	}
	if !slices.ContainsFunc(routes, isRelated) {
		return restrictions, nil
	}

	requested, err := foldPath(path)
	if err != nil {
		return nil, err
	}
	forwarded := requested
	if matched.Strip {
		if forwarded, err = foldPath(upstreamPath); err != nil {
			return nil, err
		}
	}

	for _, r := range routes {
		if !isRelated(r) {
			continue
		}
		// An open route below a restricted route is a deliberate exception.
		coversRequested := len(r.segments) > len(matched.segments) && r.covers(requested)
		// With strip on /public, the application gets /admin for /public/admin.
		sharesPaths := matched.Strip && !r.Strip && r.Service == matched.Service && r.Port == matched.Port
		coversForwarded := sharesPaths && r.Path != "" && r.covers(forwarded)
		if coversRequested || coversForwarded {
			restrictions = append(restrictions, r)
		}
	}
	return restrictions, nil
}

// covers reports whether a folded path is at or below the route's. That includes /admin.json, which Rails and Spring take for /admin.
func (r *route) covers(folded string) bool {
	rest, hasPrefix := strings.CutPrefix(folded, strings.TrimSuffix(r.foldedPath, "/"))
	return hasPrefix && (strings.HasPrefix(rest, "/") || strings.HasPrefix(rest, "."))
}

// foldPath maps all the spellings of a path that some application takes as equal to one text, which ends with a slash. It returns
// errAmbiguousPath if applications disagree on the path's segments.
func foldPath(path string) (string, error) {
	folded, isAmbiguous := foldSegments(path)
	if isAmbiguous {
		return "", errAmbiguousPath
	}
	return folded, nil
}

// foldSegments is like foldPath, but also returns the segments of an ambiguous path.
func foldSegments(path string) (text string, isAmbiguous bool) {
	literalSlashes := strings.Count(path, "/")
	for range maxDecodings {
		path = unescapeLeniently(path)
	}
	path = strings.ReplaceAll(path, `\`, "/")

	isStillEscaped := unescapeLeniently(path) != path
	// A URL parser reads //x/admin as the path /admin on the host x.
	mayNameHost := strings.HasPrefix(path, "//")
	// A ";parameter" may or may not end at a disguised separator.
	hasUnclearParameter := strings.Contains(path, ";") && strings.Count(path, "/") > literalSlashes
	isAmbiguous = isStillEscaped || mayNameHost || hasUnclearParameter
	path = strings.ToLower(strings.ToUpper(path)) // ſ and ı become ASCII only by way of upper case

	folded := []byte{'/'}
	for segment := range strings.SplitSeq(path, "/") {
		if end := strings.IndexAny(segment, ";?#\x00"); end >= 0 {
			segment = segment[:end]
		}
		segment = strings.Join(strings.Fields(segment), "") // URL parsers trim spaces, and drop tabs and line ends
		if segment == "." || segment == ".." {
			isAmbiguous = true
		}
		if segment = strings.TrimRight(segment, "."); segment != "" {
			folded = append(append(folded, segment...), '/')
		}
	}
	return string(folded), isAmbiguous
}

// unescapeLeniently decodes the valid percent escapes of a text, even if others are malformed.
func unescapeLeniently(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}

	plain := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		b := text[i]
		if b == '%' && i+2 < len(text) && consistsOf(text[i+1:i+3], digits+"abcdefABCDEF") {
			value, _ := strconv.ParseUint(text[i+1:i+3], 16, 8)
			b = byte(value)
			i += 2
		}
		plain = append(plain, b)
	}
	return string(plain)
}

// parseAllowed reads wire.Route.Allow. A malformed prefix contains no address.
func parseAllowed(list string) (prefixes []netip.Prefix, allowsPrivate bool) {
	for text := range strings.FieldsSeq(list) {
		if text == api.AllowPrivate {
			allowsPrivate = true
			continue
		}
		prefix, _ := netip.ParsePrefix(text)
		prefixes = append(prefixes, prefix)
	}
	return prefixes, allowsPrivate
}

// isAllowed reports whether the request's client passes r's option allow.
func (x *exchange) isAllowed(r *route) bool {
	client := x.origin.client
	if r.Allow == "" || slices.ContainsFunc(r.allowed, func(p netip.Prefix) bool { return p.Contains(client) }) {
		return true
	}
	return r.allowsPrivate && private.Contains(client) && !x.table.isForwardedForStranger(x.req.Header)
}

// authenticate reports whether the request has the password of one of r's users. If not, authenticate has responded.
func (x *exchange) authenticate(r *route) bool {
	users := x.table.Passwords[r.Auth]
	if len(users) == 0 {
		x.proxyErr = errNoPasswords
		x.writeErrorPage(http.StatusServiceUnavailable, "Passwords cannot be checked at the moment.")
		return false
	}

	err := basicauth.ErrDenied
	user, password, hasPassword := x.req.BasicAuth()
	if hasPassword {
		err = x.proxy.passwords.Check(x.req.Context(), users, basicauth.Attempt{Client: x.origin.client, User: user, Password: password})
	}

	switch {
	case err == nil:
		x.user = user
	case errors.Is(err, basicauth.ErrBusy):
		x.Header().Set("Retry-After", "5")
		x.writeErrorPage(http.StatusTooManyRequests, "Too many passwords are being tried. Try again in a moment.")
	default:
		x.Header().Set("WWW-Authenticate", `Basic realm="`+escape(cmp.Or(r.Realm, r.key), pathBytes)+`", charset="UTF-8"`)
		x.writeErrorPage(http.StatusUnauthorized, "This page needs a user name and a password.")
	}
	return err == nil
}
