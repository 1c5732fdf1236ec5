package proxy

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/netdriver/private"
)

// origin says who sent a request. Headers such as X-Forwarded-For count only if the peer is a trusted proxy.
type origin struct {
	peer        netip.Addr // the other end of the TCP connection
	client      netip.Addr // the peer, or the client that trusted proxies have named
	peerTrusted bool       // the peer is among the table's TrustedProxies
	secure      bool       // the client uses HTTPS
}

// cloudflareWorker is the client address that Cloudflare gives to the scripts of all its customers. It lies in Cloudflare's own ranges.
var cloudflareWorker = netip.MustParseAddr("2a06:98c0:3600::103")

// originOf determines the origin of a request that was received from peer.
func (t *table) originOf(r *http.Request, peer netip.Addr) origin {
	o := origin{peer: peer, client: peer, peerTrusted: t.isTrustedProxy(peer), secure: r.TLS != nil}
	if !o.peerTrusted {
		return o
	}

	if proto := forwardedProto(r.Header); proto != "" {
		o.secure = proto == "https" || proto == "wss"
	}

	chain := r.Header["X-Forwarded-For"]
	if len(chain) == 0 {
		chain = r.Header["X-Real-Ip"]
	}
	// Each proxy appends its own peer to the chain, so walk the chain from the right.
	for _, hop := range slices.Backward(strings.Split(strings.Join(chain, ","), ",")) {
		addr, ok := parseHop(strings.TrimSpace(hop))
		if !ok {
			break
		}
		o.client = addr
		if !t.isTrustedProxy(addr) || addr == cloudflareWorker {
			break // an untrusted sender may have forged everything further left
		}
	}
	return o
}

// isForwardedForStranger reports whether a request's headers name a sender that is neither private nor a trusted proxy. A load
// balancer or a tunnel has a private address, but brings the internet's visitors. Forging these headers can only lock the forger out,
// so they count whether or not the peer is trusted.
func (t *table) isForwardedForStranger(h http.Header) bool {
	for _, line := range slices.Concat(h["X-Forwarded-For"], h["X-Real-Ip"]) {
		for hop := range strings.SplitSeq(line, ",") {
			if addr, _ := parseHop(strings.TrimSpace(hop)); !private.Contains(addr) && !t.isTrustedProxy(addr) {
				return true
			}
		}
	}
	return false
}

// parseHop parses an element of X-Forwarded-For: an IP address with an optional port.
func parseHop(text string) (netip.Addr, bool) {
	addr, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		addr = withPort.Addr()
	}
	return addr.Unmap().WithZone(""), addr.IsValid()
}

// forwardedProto returns the scheme that the outermost proxy reports in X-Forwarded-Proto or Forwarded, or "".
func forwardedProto(h http.Header) string {
	proto, _, _ := strings.Cut(h.Get("X-Forwarded-Proto"), ",")
	if proto == "" {
		first, _, _ := strings.Cut(h.Get("Forwarded"), ",")
		_, proto, _ = strings.Cut(strings.ToLower(first), "proto=")
		proto, _, _ = strings.Cut(proto, ";")
	}
	return strings.ToLower(strings.Trim(proto, " \t\""))
}

// setForwardedHeaders writes the origin of the incoming request into out, the header of the upstream request. It removes
// the forwarding headers that the client may have forged.
func (o origin) setForwardedHeaders(out http.Header, in *http.Request) {
	for key := range out {
		// CGI, WSGI and PHP read X_Forwarded_For as X-Forwarded-For. A trusted proxy never writes the spelling with
		// underscores, but may pass it on from a client.
		if isForwardedHeader(key) && (!o.peerTrusted || strings.Contains(key, "_")) {
			delete(out, key)
		}
	}

	peer := o.peer.String()
	chain := peer
	client := peer
	host := in.Host
	proto := "http"
	if o.secure {
		proto = "https"
	}
	if o.peerTrusted {
		client = o.client.String()
		if prior := in.Header["X-Forwarded-For"]; len(prior) > 0 {
			chain = strings.Join(prior, ", ") + ", " + peer
		} else if o.client != o.peer { // the client was named in X-Real-Ip
			chain = client + ", " + peer
		}
		if originalHost := in.Header.Get("X-Forwarded-Host"); originalHost != "" {
			host = originalHost
		}
		if forwarded := in.Header["Forwarded"]; forwarded != nil {
			out["Forwarded"] = forwarded
		}
	}

	// The four header values share one allocation.
	values := []string{chain, client, host, proto}
	for i, key := range [...]string{"X-Forwarded-For", "X-Real-Ip", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		out[key] = values[i : i+1 : i+1]
	}
}

// isForwardedHeader reports whether a canonical header key is one by which proxies describe a request's origin.
func isForwardedHeader(key string) bool {
	if key == "" { // HTTP/2 allows a trailer without a name
		return false
	}
	if key[0] != 'X' && key[0] != 'F' {
		return false
	}
	key = strings.ToLower(strings.ReplaceAll(key, "_", "-"))
	return key == "forwarded" || key == "x-real-ip" || strings.HasPrefix(key, "x-forwarded")
}
