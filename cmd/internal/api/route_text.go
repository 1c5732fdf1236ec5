package api

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/idna"

	"github.com/minictl/minictl/netdriver/private"
)

// The limits of routes.
const (
	MaxRoutes    = 2000 // of one service
	MaxRoutePath = 255  // bytes
)

// privateSuffixes end the names that no public CA certifies.
var privateSuffixes = []string{".internal", ".local", ".localhost", ".lan", ".home.arpa"}

var (
	dnsNames   = idna.New(idna.MapForLookup(), idna.BidiRule(), idna.VerifyDNSLength(true), idna.CheckHyphens(false))
	secretName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)

	// portWithProtocol matches a port as compose's ports have it, such as 8000/tcp.
	portWithProtocol = regexp.MustCompile(`(?i)^(.*:\d+)/(tcp|udp|sctp|https?)$`)
)

// Routes reads a service's routes from its labels. With an error it still returns the valid routes.
func Routes(labels map[string]string) ([]Route, error) {
	texts := strings.Fields(labels[LabelRoutes])

	var (
		routes []Route
		first  error
	)
	if len(texts) > MaxRoutes {
		first = fmt.Errorf("a service has at most %d routes, not %d", MaxRoutes, len(texts))
		texts = texts[:MaxRoutes]
	}

	seen := map[string]Route{}
	for _, text := range texts {
		r, err := ParseRoute(text)
		other, twice := seen[r.Name()]

		switch {
		case err == nil && !twice:
			seen[r.Name()] = r
			routes = append(routes, r)
		case first != nil: // only the first error is reported
		case err != nil:
			first = err
		case other != r:
			first = fmt.Errorf("routes %s and %s are both for %s: keep one, or give one a path", other, r, r.Name())
		}
	}

	return routes, first
}

// RoutesLabel is the value of LabelRoutes for some routes.
func RoutesLabel(routes []Route) string {
	texts := make([]string, len(routes))
	for i, r := range routes {
		texts[i] = r.String()
	}
	return strings.Join(texts, " ")
}

// ParseRoute reads a route's text. It accepts what a browser would: https://, capitals, Unicode, a final dot or slash.
func ParseRoute(text string) (Route, error) {
	r, err := parseRoute(strings.TrimSpace(text))
	if err != nil {
		return Route{}, fmt.Errorf("invalid route %.300q: %w", text, err)
	}
	return r, nil
}

// ParseRouteName reads a route of which only the name matters, so that it may lack its port. It returns what Route.Name does.
func ParseRouteName(text string) (string, error) {
	address, _, _ := strings.Cut(strings.TrimSpace(text), ",")

	var r Route
	if err := r.setAddress(address); err != nil {
		return "", fmt.Errorf("invalid route %.300q: %w", text, err)
	}
	return r.Name(), nil
}

func parseRoute(text string) (Route, error) {
	if strings.ContainsFunc(text, unicode.IsSpace) {
		return Route{}, errors.New("it has a space: " +
			"give each route by itself, and its options after commas, as in example.com/api:8000,strip")
	}

	var r Route
	parts := strings.Split(text, ",")
	if err := r.setAddress(parts[0]); err != nil {
		return r, err
	}

	seen := map[string]bool{}
	for _, option := range parts[1:] {
		key, value, _ := strings.Cut(option, "=")
		key = strings.ToLower(key)
		isList := key == "allow" || key == "header"
		if seen[key] && !isList {
			return r, fmt.Errorf("it has %s twice: keep one", key)
		}

		seen[key] = true
		if err := r.setOption(key, value); err != nil {
			return r, err
		}
	}

	if err := r.checkTarget(); err != nil {
		return r, err
	}
	err := r.resolveIssuer()
	return r, err
}

// setAddress reads [SCHEME://]HOST[/PATH][:PORT].
func (r *Route) setAddress(text string) error {
	if scheme, rest, ok := strings.Cut(text, "://"); ok {
		r.Plain = strings.EqualFold(scheme, "http")
		if !r.Plain && !strings.EqualFold(scheme, "https") {
			return errors.New("routes carry HTTP, which includes WebSockets and gRPC: " +
				"write HOST:PORT, or publish a port for other protocols")
		}
		text = rest
	}

	err := r.setHostPathAndPort(text)
	if err == nil {
		return nil
	}

	// The expression only improves an error. It would take longer than the parsing.
	match := portWithProtocol.FindStringSubmatch(text)
	if match == nil {
		return err
	}
	if r.Plain {
		match[1] = "http://" + match[1]
	}
	return fmt.Errorf("routes carry HTTP, so the port takes no /%s: write %.300s, or publish a port for other protocols", match[2], match[1])
}

func (r *Route) setHostPathAndPort(text string) error {
	authority, path, _ := strings.Cut(text, "/")
	if addr, err := netip.ParseAddr(authority); err == nil && addr.Is6() {
		return errors.New("an IPv6 address stands in brackets, as in [2001:db8::1]:8000")
	}

	// The port belongs after the path. A port after the host, as in a URL, is recognized for the sake of the error message.
	end := strings.LastIndexByte(authority, ']') + 1
	host, port, hasPortAfterHost := strings.Cut(authority[end:], ":")
	path, portAfterPath, hasPortAfterPath := strings.Cut(path, ":")

	var err error
	if r.Host, err = parseHost(authority[:end] + host); err != nil {
		return err
	}
	if r.Path, err = parsePath(path); err != nil {
		return err
	}

	if !hasPortAfterHost && !hasPortAfterPath {
		return nil
	}
	if hasPortAfterPath {
		port = portAfterPath
	}
	misplaced := hasPortAfterHost && (hasPortAfterPath || r.Path != "")
	return r.setPort(port, misplaced)
}

func (r *Route) setPort(text string, misplaced bool) error {
	last := text[strings.LastIndexByte(text, ':')+1:]
	port, err := strconv.ParseUint(strings.TrimSuffix(last, "/"), 10, 16)

	switch {
	case err != nil || port == 0:
		return fmt.Errorf("%.20q is not a port: end with the one that the container listens on, from 1 to 65535, as in %s:8000",
			last, r.textBeforePort())
	case last != text:
		return fmt.Errorf("the hosts answer on 80 and 443, so name only the container's port: write %s:%d", r.textBeforePort(), port)
	case misplaced:
		return fmt.Errorf("the container's port comes last, after the path: write %s:%d", r.textBeforePort(), port)
	}

	r.Port = uint16(port)
	return nil
}

func parseHost(text string) (string, error) {
	if strings.Trim(text, "0123456789") == "" {
		return "", errors.New("it begins with the name that visitors type, and ends with the container's port, as in shop.example.com:8000")
	}

	literal := text
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		literal = text[1 : len(text)-1]
	}
	if addr, err := netip.ParseAddr(literal); err == nil {
		addr = addr.Unmap()
		if addr.IsUnspecified() || addr.IsMulticast() || addr.Zone() != "" {
			return "", fmt.Errorf("visitors cannot ask for %s: give the name or address that they type, as in shop.example.com:8000", text)
		}
		return addr.String(), nil
	}

	rest, wild := strings.CutPrefix(strings.TrimSuffix(text, "."), "*.")
	if strings.Contains(rest, "*") {
		return "", errors.New("a * stands for the whole first part of a name, as in *.example.com")
	}

	// The second pass refuses what only looks like a name once it is mapped.
	name, err := dnsNames.ToASCII(rest)
	again, errAgain := dnsNames.ToASCII(name)
	labels := strings.Split(name, ".")
	malformed := func(label string) bool { return label == "" || strings.Trim(label, "-") != label }

	if wild {
		name, again = "*."+name, "*."+again
	}
	isStable := err == nil && errAgain == nil && again == name
	if !isStable || len(name) > 253 || slices.ContainsFunc(labels, malformed) {
		return "", fmt.Errorf("%.80q is not a host name: "+
			"that has letters, digits and inner hyphens, at most 63 between dots and 253 in all", text)
	}
	if strings.Trim(labels[len(labels)-1], "0123456789") == "" {
		return "", fmt.Errorf("%.80q is neither an IP address nor a host name", text)
	}

	return name, nil
}

// parsePath reads what follows the host's slash.
func parsePath(text string) (string, error) {
	text = strings.TrimSuffix(text, "/")
	if text == "" {
		return "", nil
	}
	if len(text) >= MaxRoutePath {
		return "", fmt.Errorf("a path has at most %d bytes", MaxRoutePath)
	}

	for segment := range strings.SplitSeq(text, "/") {
		if segment == "" || segment == "." || segment == ".." {
			return "", errors.New("its path has //, . or .. in it: write it as in example.com/api/v1:8000")
		}
	}

	for _, c := range text {
		switch {
		case c == '*':
			return "", errors.New("a path covers all that is below it: leave out the *, as in example.com/api:8000")
		case !unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune("/-._~@+", c):
			return "", fmt.Errorf("its path has %q in it: use letters, digits and -._~@+, without escapes or a query", c)
		}
	}

	return "/" + text, nil
}

func (r *Route) setOption(key, value string) (err error) {
	switch key {
	case "strip":
		r.Strip, err = parseSwitch(key, value)

	case "issuer":
		r.Issuer = Issuer(strings.ToLower(value))
		if r.Issuer != IssuerACME && r.Issuer != IssuerCluster {
			return errors.New("the issuer is acme or cluster; for a certificate of your own write cert=SECRET")
		}

	case "cert":
		r.Cert, err = parseObjectName(key, "secret", value)

	case "key":
		r.Key, err = parseObjectName(key, "secret", value)

	case "redirect":
		var to Route
		err = to.setAddress(value)
		isBareName := to.Path == "" && to.Port == 0 && !strings.HasPrefix(to.Host, "*")
		if err != nil || !isBareName {
			return errors.New("redirect= takes one name, without path or port, as in www.example.com,redirect=example.com")
		}
		r.Redirect = to.Host

	default:
		err = r.set(key, value)
	}

	return err
}

// checkTarget refuses a route that has neither a port nor a redirect, or whose options contradict each other.
func (r Route) checkTarget() error {
	switch {
	case r.Redirect == "" && r.Port == 0:
		return fmt.Errorf("it lacks the port that the container listens on: write %s:PORT", r.textBeforePort())
	case r.Redirect == r.Host:
		return errors.New("it redirects to itself; a route without http:// already leads from HTTP to HTTPS")
	case r.Redirect != "" && r.Port != 0:
		return fmt.Errorf("a redirect reaches no container, so it has no port: write %s,redirect=%s",
			r.textBeforePort(), bracketed(r.Redirect))
	case r.Strip && r.Redirect != "":
		return errors.New("a redirect keeps the path: leave out strip")
	case r.Redirect != "" && (r.Sticky || r.Compress || r.Stream || r.Dotfiles || r.ErrorPage != "" || r.Check != ""):
		return errors.New("a redirect reaches no container: leave out sticky, compress, stream, dotfiles, error-page and check")
	case r.Strip && r.Path == "":
		return fmt.Errorf("it has no path to strip: leave out strip, or write %s/PATH:%d,strip", r.textBeforePort(), r.Port)
	}
	return nil
}

// resolveIssuer fills in where the certificate comes from, and refuses a route that could never get its certificate.
func (r *Route) resolveIssuer() error {
	switch {
	case r.Plain && (r.Issuer != "" || r.Cert != "" || r.Key != ""):
		return errors.New("with http:// there is no certificate: leave out either that, or issuer=, cert= and key=")
	case r.Plain:
		return nil
	case r.Key != "" && r.Cert == "":
		return errors.New("key= needs cert=SECRET, the certificate that belongs to it")
	case r.Cert != "" && r.Issuer != "":
		return errors.New("a certificate comes from cert= or from issuer=: keep one")
	case r.Cert != "":
		r.Issuer = IssuerSecret
	case r.Issuer == "":
		r.Issuer = defaultIssuer(r.Host)
	}

	if r.Key == r.Cert {
		r.Key = ""
	}

	parent, wild := strings.CutPrefix(r.Host, "*.")
	if wild && !strings.Contains(parent, ".") {
		return fmt.Errorf("browsers accept no certificate for all of .%s: write *.NAME.%[1]s", parent)
	}
	return nil
}

// IsPrivateName reports whether a route's host is a name that the internet's DNS cannot have, or a private address.
func IsPrivateName(host string) bool {
	if addr, err := netip.ParseAddr(host); err == nil {
		return private.Contains(addr)
	}
	hasSuffix := func(suffix string) bool { return strings.HasSuffix("."+host, suffix) }
	return !strings.Contains(host, ".") || slices.ContainsFunc(privateSuffixes, hasSuffix)
}

func defaultIssuer(host string) Issuer {
	if IsPrivateName(host) || isAddress(host) {
		return IssuerCluster
	}
	return IssuerACME
}

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

func bracketed(host string) string {
	if strings.Contains(host, ":") {
		return "[" + host + "]"
	}
	return host
}

// Name is the host and the path. It tells a route from all others of the cluster.
func (r Route) Name() string { return bracketed(r.Host) + r.Path }

// URL is what a visitor types.
func (r Route) URL() string {
	if r.Plain {
		return "http://" + r.Name()
	}
	return "https://" + r.Name()
}

// textBeforePort returns the route's text before its port.
func (r Route) textBeforePort() string { return strings.TrimPrefix(r.URL(), "https://") }

// String is the shortest text that ParseRoute reads as r.
func (r Route) String() string {
	text := r.textBeforePort()
	if r.Port != 0 {
		text += ":" + strconv.Itoa(int(r.Port))
	}
	if r.Strip {
		text += ",strip"
	}
	if r.Redirect != "" {
		text += ",redirect=" + bracketed(r.Redirect)
	}

	if r.Cert != "" {
		text += ",cert=" + r.Cert
	} else if r.Issuer != "" && r.Issuer != defaultIssuer(r.Host) {
		text += ",issuer=" + string(r.Issuer)
	}
	if r.Key != "" {
		text += ",key=" + r.Key
	}

	return strings.Join(append([]string{text}, r.Texts()...), ",")
}

// Secrets names the secrets that hold the route's certificate and key.
func (r Route) Secrets() []string {
	return slices.DeleteFunc([]string{r.Cert, r.Key}, func(name string) bool { return name == "" })
}

// CheckURL returns the URL by which a route is judged. A replica gets its request with the path of the option check.
func (r Route) CheckURL() string {
	if !r.HasCheckPath() {
		return r.URL()
	}
	if !r.Strip {
		r.Path = ""
	}
	return r.URL() + r.Check
}

// HasCheckPath reports whether the user has named the path by which a route is judged.
func (r Route) HasCheckPath() bool { return r.Check != "" && r.Check != CheckOff }
