package proxy

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// origin is where a request comes from, as far as that can be believed.
type origin struct {
	peer, client netip.Addr
	peerTrusted  bool // the peer
	secure       bool // the client uses HTTPS
}

func (t *table) originOf(r *http.Request, peer netip.Addr) origin {
	o := origin{peer: peer, client: peer, peerTrusted: t.isTrustedProxy(peer), secure: r.TLS != nil}
	if !o.peerTrusted {
		return o
	}

	if proto := forwardedProto(r.Header); proto != "" {
		o.secure = proto == "https" || proto == "wss"
	}

	// Each proxy has added its own peer. What stands before the first stranger is that stranger's word.
	chain := r.Header["X-Forwarded-For"]
	if len(chain) == 0 {
		chain = r.Header["X-Real-Ip"]
	}
	for _, hop := range slices.Backward(strings.Split(strings.Join(chain, ","), ",")) {
		addr, ok := parseHop(strings.TrimSpace(hop))
		if !ok {
			break
		}
		if o.client = addr; !t.isTrustedProxy(addr) {
			break
		}
	}
	return o
}

func parseHop(text string) (netip.Addr, bool) {
	addr, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		addr = withPort.Addr()
	}
	return addr.Unmap().WithZone(""), addr.IsValid()
}

// forwardedProto returns the scheme that the first proxy has seen, or "".
func forwardedProto(h http.Header) string {
	proto, _, _ := strings.Cut(h.Get("X-Forwarded-Proto"), ",")
	if proto == "" {
		first, _, _ := strings.Cut(h.Get("Forwarded"), ",")
		_, proto, _ = strings.Cut(strings.ToLower(first), "proto=")
		proto, _, _ = strings.Cut(proto, ";")
	}
	return strings.ToLower(strings.Trim(proto, " \t\""))
}

// setForwardedHeaders writes the origin into the header of the request for the replica.
func (o origin) setForwardedHeaders(out http.Header, in *http.Request) {
	for key := range out {
		// CGI, WSGI and PHP take an underscore for a dash. A trusted proxy passes that spelling on, but does not write it.
		if isForwardedHeader(key) && (!o.peerTrusted || strings.Contains(key, "_")) {
			delete(out, key)
		}
	}

	peer := o.peer.String()
	chain, client, host, proto := peer, peer, in.Host, "http"
	if o.secure {
		proto = "https"
	}
	if o.peerTrusted {
		client = o.client.String()
		if before := in.Header["X-Forwarded-For"]; len(before) > 0 {
			chain = strings.Join(before, ", ") + ", " + peer
		} else if o.client != o.peer {
			chain = client + ", " + peer
		}
		if first := in.Header.Get("X-Forwarded-Host"); first != "" {
			host = first
		}
		if all := in.Header["Forwarded"]; all != nil {
			out["Forwarded"] = all
		}
	}

	values := []string{chain, client, host, proto}
	for i, key := range [...]string{"X-Forwarded-For", "X-Real-Ip", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		out[key] = values[i : i+1 : i+1]
	}
}

func isForwardedHeader(key string) bool {
	if key == "" || key[0] != 'X' && key[0] != 'F' { // HTTP/2 lets a trailer have no name
		return false
	}
	key = strings.ToLower(strings.ReplaceAll(key, "_", "-"))
	return key == "forwarded" || key == "x-real-ip" || strings.HasPrefix(key, "x-forwarded")
}
