package api

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/net/http/httpguts"
)

// The limits of one route's options.
const (
	MaxRouteAllow       = 200 // addresses and prefixes
	MaxRouteHeaderBytes = 8 << 10
)

// RouteOptionKeys are the keys that may follow a route's port.
var RouteOptionKeys = []string{
	"strip", "redirect", "issuer", "cert", "key", "sticky", "compress", "stream", "hsts", "auth", "allow", "header", "error-page",
	"check", "forwarded", "dotfiles",
}

// framingHeaders describe a response's encoding or its connection. A fixed value would corrupt responses.
var framingHeaders = []string{
	"Connection", "Content-Encoding", "Content-Length", "Content-Range", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
}

// RouteOptions say how the proxy treats a route's requests.
// The lists are strings, so that routes can be compared with ==.
type RouteOptions struct {
	Sticky   bool `json:",omitempty"` // a cookie keeps each visitor on one replica
	Compress bool `json:",omitempty"`
	Stream   bool `json:",omitempty"` // bodies are not buffered
	HSTS     bool `json:",omitempty"`

	// These four are what the route itself says. RouteAccess has what holds.
	Auth     string `json:",omitempty"` // the name of a secret in htpasswd's format
	Allow    string `json:",omitempty"` // the visitors' prefixes or AllowPrivate, separated by spaces
	AuthOff  bool   `json:",omitempty"`
	AllowOff bool   `json:",omitempty"`

	Dotfiles  bool   `json:",omitempty"` // requests for /.env and /.git/ are passed on
	Headers   string `json:",omitempty"` // a line "Name:value\n" for each response header; an empty value removes the header
	ErrorPage string `json:",omitempty"` // the name of a config with the body of the proxy's own 502 and 503

	Check     string `json:",omitempty"` // the path that probes request from a replica, or CheckOff; by default the route's own
	Forwarded bool   `json:",omitempty"` // a trusted proxy may name another host and prefix
}

// AllowPrivate in a route's Allow stands for all private addresses.
const AllowPrivate = "private"

// CheckOff is the Check of a route that is not judged by its answers.
const CheckOff = "off"

func parseCheck(text string) (string, error) {
	if isOn, err := parseSwitch("check", text); err == nil && !isOn {
		return CheckOff, nil
	}
	_, err := url.ParseRequestURI(text)
	if err != nil || !strings.HasPrefix(text, "/") || strings.Contains(text, "#") || len(text) > MaxRoutePath {
		return "", fmt.Errorf("check= takes a path of up to %d bytes, as in check=/healthz, or off", MaxRoutePath)
	}
	return text, nil
}

// RouteAccess says who is let in at a route, by its own options or by those that it inherits. routing.Sites decides that.
type RouteAccess struct {
	Auth  string `json:",omitempty"` // as in RouteOptions
	Allow string `json:",omitempty"`

	// AuthFrom and AllowFrom name the route that has the option, if it is inherited.
	AuthFrom  string `json:",omitempty"`
	AllowFrom string `json:",omitempty"`
	// ByName is set if Allow is AllowPrivate only because the route has a private name.
	ByName bool `json:",omitempty"`
}

// IsRestricted reports whether only some visitors are let in.
func (a RouteAccess) IsRestricted() bool { return a.Auth != "" || a.Allow != "" }

// Refuses reports whether a probe's result is the proxy's answer to a visitor whom auth or allow keeps out.
func (a RouteAccess) Refuses(result ProbeResult) bool {
	return (a.Auth != "" && result.Status == http.StatusUnauthorized) || (a.Allow != "" && result.Status == http.StatusForbidden)
}

// Texts returns the options as they are written after a route's port.
func (o RouteOptions) Texts() []string {
	var texts []string
	add := func(isSet bool, text string) {
		if isSet {
			texts = append(texts, text)
		}
	}

	add(o.Sticky, "sticky")
	add(o.Compress, "compress")
	add(o.Stream, "stream")
	add(o.HSTS, "hsts")
	add(o.Auth != "", "auth="+o.Auth)
	add(o.AuthOff, "auth=off")
	add(o.AllowOff, "allow=off")
	for prefix := range strings.FieldsSeq(o.Allow) {
		texts = append(texts, "allow="+prefix)
	}
	for line := range strings.Lines(o.Headers) {
		texts = append(texts, "header="+EscapeRouteHeader(strings.TrimSuffix(line, "\n")))
	}
	add(o.ErrorPage != "", "error-page="+o.ErrorPage)
	add(o.Check != "", "check="+o.Check)
	add(o.Forwarded, "forwarded")
	add(o.Dotfiles, "dotfiles")
	return texts
}

// EscapeRouteHeader percent-encodes the bytes of a header that would end an option or a route.
func EscapeRouteHeader(text string) string {
	var escaped []byte
	for _, b := range []byte(text) {
		if b <= ' ' || b >= unicode.MaxASCII || b == ',' || b == '%' {
			escaped = fmt.Appendf(escaped, "%%%02X", b)
		} else {
			escaped = append(escaped, b)
		}
	}
	return string(escaped)
}

func (o *RouteOptions) set(key, value string) (err error) {
	switch key {
	case "sticky":
		o.Sticky, err = parseSwitch(key, value)
	case "compress":
		o.Compress, err = parseSwitch(key, value)
	case "stream":
		o.Stream, err = parseSwitch(key, value)
	case "hsts":
		o.HSTS, err = parseSwitch(key, value)
	case "auth":
		if o.AuthOff = value == "off"; !o.AuthOff {
			o.Auth, err = parseObjectName(key, "secret", value)
		}
	case "dotfiles":
		o.Dotfiles, err = parseSwitch(key, value)
	case "error-page":
		o.ErrorPage, err = parseObjectName(key, "config", value)
	case "check":
		o.Check, err = parseCheck(value)
	case "forwarded":
		o.Forwarded, err = parseSwitch(key, value)
	case "allow":
		err = o.addAllowed(value)
	case "header":
		err = o.addHeader(value)
	default:
		err = unknownOptionError(key)
	}
	return err
}

func unknownOptionError(key string) error {
	if _, err := ParsePrefix(key); err == nil {
		return fmt.Errorf("each address needs its own key: write allow=%s", key)
	}
	if key == "" || strings.ContainsAny(key, ".:") {
		return errors.New("a comma begins an option: give each route by itself, or in a label with spaces between them")
	}
	return fmt.Errorf("unknown option %.40q: there are %s", key, strings.Join(RouteOptionKeys, ", "))
}

func parseSwitch(key, value string) (bool, error) {
	switch strings.ToLower(value) {
	case "", "true", "yes", "on":
		return true, nil
	case "false", "no", "off":
		return false, nil
	}
	return false, fmt.Errorf("%s takes no value other than true or false", key)
}

// parseObjectName reads the name of a secret or a config.
func parseObjectName(key, kind, value string) (string, error) {
	if !secretName.MatchString(value) {
		return "", fmt.Errorf("%s= takes the name of a %s, such as one made by \"minictl %[2]s create NAME FILE\"", key, kind)
	}
	return value, nil
}

// ParsePrefix reads a prefix, or an IP address as the prefix that contains only that address.
func ParsePrefix(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil && addr.Zone() == "" {
		addr = addr.Unmap()
		return netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	prefix, err := netip.ParsePrefix(text)
	if err != nil || prefix.Addr().Is4In6() {
		return netip.Prefix{}, fmt.Errorf("%.60q is neither an IP address nor a prefix such as 203.0.113.0/24", text)
	}
	return prefix.Masked(), nil
}

func (o *RouteOptions) addAllowed(text string) error {
	isOff := text == "off"
	if o.AllowOff || isOff && o.Allow != "" {
		return errors.New("allow=off lets all addresses in: keep either that, or the other allow=")
	}
	if isOff {
		o.AllowOff = true
		return nil
	}

	if text != AllowPrivate {
		prefix, err := ParsePrefix(text)
		if err != nil {
			return fmt.Errorf("allow: %w, nor private or off", err)
		}
		text = prefix.String()
	}
	if strings.Count(o.Allow, " ")+1 == MaxRouteAllow {
		return fmt.Errorf("a route allows at most %d addresses or prefixes", MaxRouteAllow)
	}
	o.Allow = strings.TrimSpace(o.Allow + " " + text)
	return nil
}

func (o *RouteOptions) addHeader(escaped string) error {
	text, err := url.PathUnescape(escaped)
	if err != nil {
		return errors.New("in header=, write %25 for a percent sign, %20 for a space and %2C for a comma")
	}
	name, value, hasColon := strings.Cut(text, ":")
	if !hasColon || !httpguts.ValidHeaderFieldName(name) {
		return errors.New("header= takes a name, a colon and a value, as in header=X-Frame-Options:DENY")
	}

	name = textproto.CanonicalMIMEHeaderKey(name)
	value = strings.TrimSpace(value)
	isUnprintable := func(c rune) bool { return c < ' ' || c > '~' }
	if strings.ContainsFunc(value, isUnprintable) {
		return fmt.Errorf("the value of the header %s must be one line of ASCII", name)
	}
	if slices.Contains(framingHeaders, name) {
		return fmt.Errorf("the header %s depends on each response, so a route cannot set it", name)
	}

	o.Headers += name + ":" + value + "\n"
	if len(o.Headers) > MaxRouteHeaderBytes {
		return fmt.Errorf("a route's headers have at most %d bytes", MaxRouteHeaderBytes)
	}
	return nil
}
