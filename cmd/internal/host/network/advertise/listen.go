package advertise

import (
	"cmp"
	"net"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// WithListen merges docker's --listen-addr into --advertise-addr, since a host listens where it is advertised. Each supplies the
// address or port that the other leaves out. fallback is the address if neither has one, and may be empty.
func WithListen(advertise, listen, fallback string) (string, error) {
	host, port := split(advertise)
	listenHost, listenPort := split(listen)
	if net.ParseIP(listenHost).IsUnspecified() {
		listenHost = ""
	}
	if listenHost == "" && listenPort == "" {
		return cmp.Or(advertise, fallback), nil
	}

	listens, err := resolve(cmp.Or(listenHost, host, fallback), cmp.Or(listenPort, port), "--listen-addr")
	if err != nil {
		return "", err
	}
	advertised, err := resolve(cmp.Or(host, listenHost, fallback), cmp.Or(port, listenPort), "--advertise-addr")
	if err != nil {
		return "", err
	}

	if listens != advertised {
		return "", apierror.Unsupported("--listen-addr %s differs from --advertise-addr %s, which is not supported: leave one out",
			listens, advertised)
	}
	return advertised, nil
}

// resolve returns IP:PORT for a host and a port, either of which may be empty.
func resolve(host, port, flag string) (string, error) {
	a, err := localAddress(host, flag)
	if err != nil || port == "" {
		return a.String(), err
	}
	return net.JoinHostPort(a.Addr().String(), port), nil
}

// split cuts off the port, if there is one.
func split(addr string) (host, port string) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return strings.Trim(addr, "[]"), ""
	}
	return host, port
}
