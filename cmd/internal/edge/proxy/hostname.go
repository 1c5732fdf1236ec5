package proxy

import (
	"net/netip"
	"strings"
)

const (
	letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	digits  = "0123456789"
)

// consistsOf reports whether text has only characters from the set ascii.
func consistsOf(text, ascii string) bool { return strings.TrimLeft(text, ascii) == "" }

// normalizeHost converts a Host header to the form that routes use: lower case, and without a port, IPv6 brackets or a
// trailing dot. It returns "" for an invalid host.
func normalizeHost(host string) string {
	if i := strings.LastIndexByte(host, ':'); i >= 0 && consistsOf(host[i+1:], digits) {
		host = host[:i]
	}

	if literal, ok := strings.CutPrefix(host, "["); ok {
		literal, hasClosingBracket := strings.CutSuffix(literal, "]")
		addr, err := netip.ParseAddr(literal)
		isPlainIPv6 := err == nil && addr.Is6() && addr.Zone() == ""
		if !hasClosingBracket || !isPlainIPv6 {
			return ""
		}
		return addr.String()
	}

	if len(host) > 254 || !consistsOf(host, letters+digits+"-_.") {
		return ""
	}
	hasEmptyLabel := strings.HasPrefix(host, ".") || strings.Contains(host, "..")
	if hasEmptyLabel {
		return ""
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// urlHost formats a normalized host name for a URL, which needs brackets around an IPv6 address.
func urlHost(name string) string {
	if strings.Contains(name, ":") {
		return "[" + name + "]"
	}
	return name
}

// wildcardOf returns the wildcard that covers a host name, such as *.example.com for www.example.com, or "".
func wildcardOf(name string) string {
	if i := strings.IndexByte(name, '.'); i > 0 {
		return "*" + name[i:]
	}
	return ""
}

func isIPAddress(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil
}
