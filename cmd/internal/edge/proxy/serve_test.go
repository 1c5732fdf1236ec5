package proxy

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"reflect"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

func TestRequestArrivesAsSent(t *testing.T) {
	eachProtocol(t, func(t *testing.T, major int) {
		a := newApp(t, mirror("a"))
		c := newRig(t, tableOf(a.addr)).client(major)

		const target = "/a%2Fb//c/../d;e?x=1;y=%zz&b=|"
		for _, body := range []string{"", "short", strings.Repeat("long", maxBufferedBody)} {
			resp, err := c.Post("https://"+site+target, "text/plain", strings.NewReader(body))
			got := resultOf(resp, err).seen(t)
			if resp.ProtoMajor != major || got.Host != site || got.Target != target || got.Body != body {
				t.Errorf("%s: %s %s with %d bytes", resp.Proto, got.Host, got.Target, len(got.Body))
			}
		}
	})
}

func TestResponseArrivesAsSent(t *testing.T) {
	eachProtocol(t, func(t *testing.T, major int) {
		a := newApp(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Link", "</a.css>")
			w.WriteHeader(http.StatusEarlyHints)
			w.Header()["Content-Type"] = nil
			w.Header().Set("Trailer", "Sum")
			w.WriteHeader(http.StatusTeapot)
			fmt.Fprint(w, "<html>")
			w.Header().Set("Sum", r.Trailer.Get("Sum")+r.Trailer.Get("X-Real-Ip"))
		})

		var hints []int
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(code int, _ textproto.MIMEHeader) error {
			hints = append(hints, code)
			return nil
		}})
		r := must(http.NewRequestWithContext(ctx, http.MethodPut, "https://"+site, io.MultiReader(strings.NewReader("body"))))
		r.Trailer = http.Header{"Sum": {"7"}, "X-Real-Ip": {"192.0.2.1"}}

		resp, err := newRig(t, tableOf(a.addr)).client(major).Do(r)
		got := resultOf(resp, err).want(t, http.StatusTeapot)
		if got.body != "<html>" || got.header["Content-Type"] != nil || resp.Trailer.Get("Sum") != "7" || fmt.Sprint(hints) != "[103]" {
			t.Errorf("got %+v, trailer %v, hints %v", got, resp.Trailer, hints)
		}
	})
}

func TestResponsesWithoutBodyKeepTheConnection(t *testing.T) {
	a := newApp(t, func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Content-Length", "5"); r.Method == http.MethodGet {
			w.WriteHeader(http.StatusNotModified)
		}
	})
	c := newRig(t, tableOf(a.addr)).client(1)

	for range 2 {
		if got := resultOf(c.Head("https://"+site)).want(t, http.StatusOK); got.header.Get("Content-Length") != "5" {
			t.Errorf("got %+v", got)
		}
		resultOf(c.Get("https://"+site)).want(t, http.StatusNotModified)
	}
	if _, accepted := a.conns(); accepted != 1 {
		t.Errorf("the replica has had %d connections", accepted)
	}
}

func TestRouting(t *testing.T) {
	table := wire.Table{Services: map[string]wire.Service{}}
	for name, r := range map[string]wire.Route{
		"root": {Host: site}, "api": {Host: site, Path: "/api"}, "v2": {Host: site, Path: "/api/v2", Strip: true},
		"café": {Host: site, Path: "/café"}, "any": {Host: "*.shop.test"}, "own": {Host: "a.shop.test", Path: "/own"},
		"only": {Host: "only.test", Path: "/public"}, "six": {Host: "2001:db8::1"},
	} {
		r.Plain, r.Service = true, name
		table.Routes, table.Services[name] = append(table.Routes, r), serviceOf(r.Host+r.Path, newApp(t, mirror(name)).addr)
	}
	r := newRig(t, table)

	for _, c := range [][3]string{
		{site, "/", "root /"}, {"SHOP.test.:80", "/x", "root /x"}, {site, "/apix", "root /apix"}, {site, "/API", "root /API"},
		{site, "/api", "api /api"}, {site, "/api/?a", "api /api/?a"}, {site, "/%61pi/a%2Fb|", "api /api/a%2Fb%7C"},
		{site, "//api//x", "api /api//x"}, {site, "/api/v22", "api /api/v22"}, {site, "/caf%c3%a9/x", "café /caf%C3%A9/x"},
		{site, "/api/v2", "v2 /"}, {site, "/api/v2/x%20y?q", "v2 /x%20y?q"}, {"other.test", "http://shop.test/api", "api /api"},
		{"b.shop.test", "/own", "any /own"}, {"a.shop.test", "/own/x", "own /own/x"}, {"a.shop.test", "/x", "any /x"},
		{"[2001:DB8:0::1]:80", "/", "six /"},
		{"a.b.shop.test", "/", "404"}, {"*.shop.test", "/", "404"}, {"other.test", "/", "404"}, {"only.test", "/admin", "404"},
		{"only.test", "/public/../admin", "400"}, {"only.test", "/public/%2e%2E/admin", "400"}, {"only.test", "/public/..%2fadmin", "400"},
		{"only.test", "/public/..;/admin", "400"}, {"only.test", `/public/..\admin`, "400"}, {site, "/x/../api", "400"},
		{site, "/./api", "400"}, {site, "/api%2Fv2", "400"}, {site, "/api;x/v2", "400"}, {site, "/%5Capi", "400"},
		{"only.test", "/public/..#", "only /public/..%23"}, {site, "*", "400"}, {site, "http:opaque", "400"},
	} {
		resp := r.get(c[0], c[1])
		got := fmt.Sprint(resp.status)
		if resp.status == http.StatusOK {
			got = resp.seen(t).Upstream + " " + resp.seen(t).Target
		}
		if got != c[2] {
			t.Errorf("%s %s: got %s, want %s", c[0], c[1], got, c[2])
		}
	}

	if got := r.get(site, "/api/v2/x").seen(t).Header.Get("X-Forwarded-Prefix"); got != "/api/v2" {
		t.Errorf("the prefix is %q", got)
	}
	r.raw("CONNECT shop.test:80 HTTP/1.1\r\nHost: shop.test:80\r\n\r\n").want(t, http.StatusMethodNotAllowed)
}

func TestRedirects(t *testing.T) {
	table := tableOf(newApp(t, mirror("a")).addr)
	table.Routes = append(table.Routes,
		wire.Route{Host: "www.test", Redirect: site}, wire.Route{Host: "old.test", Plain: true, Redirect: site},
		wire.Route{Host: "out.test", Plain: true, Redirect: "elsewhere.test"}, wire.Route{Host: "new.test", Service: "id"},
		wire.Route{Host: "down.test", Redirect: "out.test"})
	table.Certificates["www.test"], table.Certificates["down.test"] = certify("www.test"), certify("down.test")
	r := newRig(t, table)
	r.roots.AppendCertsFromPEM(table.Certificates["www.test"].Chain)

	const rest = "//a%2Fb?c=d;e"
	for from, to := range map[string]string{
		"http://shop.test:80": "https://shop.test", "http://www.test": "https://shop.test", "https://www.test": "https://shop.test",
		"http://old.test": "https://shop.test", "http://out.test": "http://elsewhere.test", "http://down.test": "http://out.test",
	} {
		if got := post(r.client(2), from+rest, "body").want(t, http.StatusPermanentRedirect).header.Get("Location"); got != to+rest {
			t.Errorf("%s leads to %s", from, got)
		}
	}

	if got := r.get("new.test", "/").want(t, http.StatusServiceUnavailable); !strings.Contains(got.body, "new.test has no certificate yet") {
		t.Errorf("got %q", got.body)
	}
}

func TestHandshakes(t *testing.T) {
	table := tableOf()
	for _, name := range []string{"*.shop.test", "own.shop.test", "203.0.113.5"} {
		table.Certificates[name] = certify(name)
	}
	table.Certificates["broken.shop.test"] = wire.Certificate{Chain: []byte("no")}
	r := newRig(t, table)

	greet := func(name string) string {
		conn, err := tls.Dial("tcp", r.ports.secure, &tls.Config{ServerName: name, InsecureSkipVerify: true})
		if err != nil {
			return ""
		}
		defer conn.Close()
		leaf := conn.ConnectionState().PeerCertificates[0]
		return strings.Trim(fmt.Sprint(leaf.DNSNames, leaf.IPAddresses), "[] ")
	}
	for name, want := range map[string]string{
		"SHOP.test": site, "a.shop.test": "*.shop.test", "own.shop.test": "own.shop.test", "broken.shop.test": "*.shop.test",
		"a.b.shop.test": "", "other.test": "", "127.0.0.1": "203.0.113.5",
	} {
		if got := greet(name); got != want {
			t.Errorf("%s has the certificate of %q, want %q", name, got, want)
		}
	}

	table = tableOf()
	table.Certificates[site] = certify("renewed.test")
	r.Set(table)
	if got, none := greet(site), greet("127.0.0.1"); got != "renewed.test" || none != "" {
		t.Errorf("after a change: %q and %q", got, none)
	}
}

func TestHostDecidesOnASharedConnection(t *testing.T) {
	table := tableOf(newApp(t, mirror("a")).addr)
	table.Routes = append(table.Routes, wire.Route{Host: "b.test", Service: "b"})
	table.Services["b"] = serviceOf("b.test", newApp(t, mirror("b")).addr)

	r := must(http.NewRequest(http.MethodGet, "https://"+site, nil))
	r.Host = "b.test"
	if got := resultOf(newRig(t, table).client(2).Do(r)).seen(t); got.Upstream != "b" || got.Host != "b.test" {
		t.Errorf("got %+v", got)
	}
}

func TestForwardedHeaders(t *testing.T) {
	table := plainTableOf(newApp(t, mirror("a")).addr)
	r := newRig(t, table)
	claims := []string{
		"X-Forwarded-For: 192.0.2.1, 198.51.100.2", "X-Forwarded-For: 10.0.0.3", "X-Forwarded-Proto: https", "X-Forwarded-Host: front.test",
		"X-Real-IP: 192.0.2.1", "Forwarded: for=192.0.2.1", "X-Forwarded-Port: 8", "X_Forwarded_For: 192.0.2.1", "x-real_ip: 192.0.2.1",
		"Connection: X-Real-IP, X-Forwarded-For",
	}

	want := http.Header{
		"X-Forwarded-For": {"127.0.0.1"}, "X-Real-Ip": {"127.0.0.1"}, "X-Forwarded-Proto": {"http"}, "X-Forwarded-Host": {site},
	}
	if got := r.get(site, "/", claims...).seen(t).Header; !reflect.DeepEqual(got, want) {
		t.Errorf("from a stranger: %v", got)
	}

	table = tableOf(netip.AddrPortFrom(table.Services["id"].Upstreams[0].Addr, table.Services["id"].Upstreams[0].Ports[site]))
	r.Set(table)
	r.get(site, "/", claims...).want(t, http.StatusPermanentRedirect)
	if got := resultOf(r.client(1).Get("https://" + site)).seen(t).Header.Get("X-Forwarded-Proto"); got != "https" {
		t.Errorf("over TLS: %q", got)
	}

	table.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("2a06:98c0::/29")}
	r.Set(table)
	if got := r.get(site, "/", claims...).seen(t).Header; got.Get("X-Forwarded-Host") != site || got["Forwarded"] != nil {
		t.Errorf("through a CDN: %v", got)
	}
	ofWorker := r.get(site, "/", "X-Forwarded-Proto: https", "X-Forwarded-For: 203.0.113.5, 2a06:98c0:3600::103").seen(t).Header
	if got := ofWorker.Get("X-Real-Ip"); got != "2a06:98c0:3600::103" {
		t.Errorf("a stranger's script at Cloudflare passes for %s", got)
	}

	table.Routes[0].Forwarded = true
	r.Set(table)
	want = http.Header{
		"X-Forwarded-For": {"192.0.2.1, 198.51.100.2, 10.0.0.3, 127.0.0.1"}, "X-Real-Ip": {"198.51.100.2"}, "X-Forwarded-Proto": {"https"},
		"X-Forwarded-Host": {"front.test"}, "Forwarded": {"for=192.0.2.1"}, "X-Forwarded-Port": {"8"},
	}
	if got := r.get(site, "/", claims...).seen(t).Header; !reflect.DeepEqual(got, want) {
		t.Errorf("from a trusted proxy: %v", got)
	}
	r.get(site, "/", `Forwarded: for=192.0.2.1;Proto="https", proto=http`).want(t, http.StatusOK)
	r.get(site, "/", "X-Forwarded-Proto: http").want(t, http.StatusPermanentRedirect)
}

func TestChallenge(t *testing.T) {
	table := tableOf()
	table.Routes = append(table.Routes, wire.Route{Host: "acme.test", Path: "/api", ACME: true})
	table.Thumbprint = "print"
	r := newRig(t, table)

	const folder, token = "/.well-known/acme-challenge/", "LoqXcYV8q5ONbJQxbmR7SCTNo3tiAXDfowyjxAjEuX0"
	if got := r.get("acme.test", folder+token).want(t, http.StatusOK); got.body != token+".print" {
		t.Errorf("got %q", got.body)
	}
	for _, bad := range []string{"", "short", token + "/x", token + "<b>", strings.Repeat(token, 4)} {
		r.get("acme.test", folder+bad).want(t, http.StatusNotFound)
	}
	r.get("other.test", folder+token).want(t, http.StatusNotFound)
	r.get(site, folder+token).want(t, http.StatusPermanentRedirect)
}

func TestNoWayPastTheProxy(t *testing.T) {
	a := newApp(t, mirror("a"))
	r := newRig(t, plainTableOf(a.addr))

	if got := r.get(site, "/", "Connection: Upgrade", "Upgrade: h2c").seen(t); got.Header["Upgrade"] != nil {
		t.Errorf("the replica was offered %v", got.Header)
	}

	// The rest of a body that the proxy has not read is no request.
	conn := must(net.Dial("tcp", r.ports.plain))
	defer conn.Close()
	inner := "GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n"
	fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: other.test\r\nContent-Length: %d\r\n\r\n%s", len(inner), inner)
	if all := must(io.ReadAll(conn)); bytes.Count(all, []byte("HTTP/1.1 ")) != 1 {
		t.Errorf("got %q", all)
	}

	r.raw("POST / HTTP/1.1\r\nHost: shop.test\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n").want(t, http.StatusBadRequest)
	r.get(site, "/", "Cookie: "+strings.Repeat("a", maxHeaderBytes-1024)).want(t, http.StatusOK)
	r.get(site, "/", "Cookie: "+strings.Repeat("a", maxHeaderBytes+8192)).want(t, http.StatusRequestHeaderFieldsTooLarge)
}

func TestBadResponses(t *testing.T) {
	for _, resp := range []string{
		"nonsense\r\n\r\n", "HTTP/1.1 099 Odd\r\n\r\n", "HTTP/1.1 101 Switching Protocols\r\n\r\n",
		"HTTP/1.1 200 OK\r\nA: " + strings.Repeat("a", maxResponseHeaderBytes) + "\r\n\r\n",
	} {
		a := newApp(t, func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			fmt.Fprint(conn, resp)
		})
		newRig(t, plainTableOf(a.addr)).get(site, "/").want(t, http.StatusBadGateway)
	}
}

func TestCutResponseIsNotComplete(t *testing.T) {
	eachProtocol(t, func(t *testing.T, major int) {
		a := newApp(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, "half")
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		})
		if got := resultOf(newRig(t, tableOf(a.addr)).client(major).Get("https://" + site)); got.err == nil {
			t.Errorf("got %+v", got)
		}
	})
}

func TestCountsAndAccessLog(t *testing.T) {
	a := newApp(t, mirror("a"))
	r := newRig(t, plainTableOf(a.addr))
	r.get(site, "/unlogged").want(t, http.StatusOK)

	table := plainTableOf()
	table.AccessLog = true
	r.Set(table)
	r.get(site, "/a?secret", "User-Agent: \"é\"").want(t, http.StatusServiceUnavailable)
	eventually(t, "a line", func() bool { return r.accessLog.String() != "" })

	var got accessLogEntry
	if err := json.Unmarshal([]byte(r.accessLog.String()), &got); err != nil {
		t.Fatal(err)
	}
	want := accessLogEntry{
		Time: got.Time, Client: netip.MustParseAddr("127.0.0.1"), Method: "GET", Host: site, Path: "/a", Protocol: "HTTP/1.1", Status: 503,
		Bytes: got.Bytes, Seconds: got.Seconds, Route: site, Service: "web", Error: "no replica is ready", Agent: `"é"`,
	}
	if got != want {
		t.Errorf("got %+v", got)
	}

	r.get("other.test", "/")
	counts := r.Counts()
	if c := counts[0]; len(counts) != 1 || fmt.Sprintln(c.Route, c.Service, c.Requests, c.Errors) != site+" web map[2:1 5:1] 1\n" {
		t.Errorf("got %+v", counts)
	}
}

func TestBadHandshakesDoNotFillTheLog(t *testing.T) {
	r := newRig(t, tableOf())
	for range 20 * maxErrorsPerMinute {
		conn := must(net.Dial("tcp", r.ports.secure))
		fmt.Fprint(conn, "nonsense")
		_, _ = bufio.NewReader(conn).ReadByte()
		conn.Close()
	}

	r.Close()
	if lines := strings.Count(r.errorLog.String(), "\n"); lines == 0 || lines > 5*maxErrorsPerMinute {
		t.Errorf("the log has %d lines", lines)
	}
}
