package image

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Registries holds the daemon's registry settings.
type Registries struct {
	// Insecure lists registries (host, host:port or CIDR) that may use an unverified certificate or plain HTTP.
	// Loopback is always insecure.
	Insecure []string
	// Mirrors are URLs, such as https://mirror.example, that are tried before docker.io.
	Mirrors []string
	// Downloads and Uploads limit the concurrent layer transfers per image; 0 is docker's default.
	Downloads, Uploads int
}

// Docker's defaults of Registries.
const (
	Downloads = 3
	Uploads   = 5
)

// DropSchemes strips http:// and https:// from insecure registries, a common mistake, and returns a warning for each.
func (r *Registries) DropSchemes() (notes []string) {
	for i, e := range r.Insecure {
		scheme, host, _ := strings.Cut(e, "://")
		if s := strings.ToLower(scheme); host == "" || s != "http" && s != "https" {
			continue
		}
		r.Insecure[i] = strings.TrimSuffix(host, "/")
		notes = append(notes, fmt.Sprintf("insecure registry %s should not contain '%s://': %s is meant", e, scheme, r.Insecure[i]))
	}
	return notes
}

// Check returns errdefs.ErrInvalidArgument for invalid settings.
func (r Registries) Check() error {
	if r.Downloads < 0 || r.Uploads < 0 {
		return fmt.Errorf("layers at the same time: %d down, %d up: want 1 or more: %w", r.Downloads, r.Uploads, errdefs.ErrInvalidArgument)
	}

	for _, e := range r.Insecure {
		if _, err := netip.ParsePrefix(e); err == nil {
			continue
		}
		if strings.Contains(e, "://") {
			return fmt.Errorf("insecure registry %s should not contain '://': give host or host:port: %w", e, errdefs.ErrInvalidArgument)
		}
		if e == "" || strings.HasPrefix(e, "-") || strings.ContainsAny(e, "/?#@ \t\n") {
			return fmt.Errorf("insecure registry %q: want host, host:port or a network such as 10.0.0.0/8: %w",
				e, errdefs.ErrInvalidArgument)
		}
	}

	for _, m := range r.Mirrors {
		if _, err := Mirror(m); err != nil {
			return err
		}
	}
	return nil
}

// Mirror parses an entry of Mirrors.
func Mirror(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("invalid mirror: %q is not a valid URI: %w", text, errdefs.ErrInvalidArgument)
	}
	switch {
	case u.Scheme != "http" && u.Scheme != "https", u.Host == "":
		return nil, fmt.Errorf("invalid mirror: %q: want http://host[:port] or https://host[:port]: %w", text, errdefs.ErrInvalidArgument)
	case u.RawQuery != "" || u.Fragment != "" || u.User != nil:
		return nil, fmt.Errorf("invalid mirror: %q: query, fragment, or user name in the URI: %w", u.Redacted(), errdefs.ErrInvalidArgument)
	}
	return u, nil
}

// IsInsecure reports whether host[:port] matches Insecure by name or address. It calls lookup only if the list has a
// CIDR.
func (r Registries) IsInsecure(host string, lookup func(name string) []netip.Addr) bool {
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = strings.Trim(host, "[]")
	}

	if slices.Contains(r.Insecure, host) {
		return true
	}

	var addrs []netip.Addr
	resolved := false
	for _, e := range r.Insecure {
		network, err := netip.ParsePrefix(e)
		if err != nil {
			continue
		}
		if a, err := netip.ParseAddr(name); err == nil {
			addrs, resolved = []netip.Addr{a}, true
		}
		if !resolved {
			addrs, resolved = lookup(name), true
		}
		if slices.ContainsFunc(addrs, func(a netip.Addr) bool { return network.Contains(a.Unmap()) }) {
			return true
		}
	}
	return false
}
