package proxy

import (
	"net/netip"
	"strings"
)

const (
	letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	digits  = "0123456789"
)

func consistsOf(text, ascii string) bool { return strings.TrimLeft(text, ascii) == "" }

// normalizeHost returns a Host header's name as a route spells it, or "" if it has none.
func normalizeHost(host string) string {
	if i := strings.LastIndexByte(host, ':'); i >= 0 && consistsOf(host[i+1:], digits) {
		host = host[:i]
	}

	if inner, ok := strings.CutPrefix(host, "["); ok {
		inner, closed := strings.CutSuffix(inner, "]")
		addr, err := netip.ParseAddr(inner)
		if !closed || err != nil || !addr.Is6() || addr.Zone() != "" {
			return ""
		}
		return addr.String()
	}

	if len(host) > 254 || !consistsOf(host, letters+digits+"-_.") || strings.HasPrefix(host, ".") || strings.Contains(host, "..") {
		return ""
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// urlHost returns a name as a URL spells it.
func urlHost(name string) string {
	if strings.Contains(name, ":") {
		return "[" + name + "]"
	}
	return name
}

// wildcardOf returns the wildcard that covers a name, or "".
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
