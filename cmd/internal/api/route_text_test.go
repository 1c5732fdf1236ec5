package api

import (
	"strings"
	"testing"
)

var goodRoutes = []struct {
	text, canonical string
	issuer          Issuer
}{
	{"shop.example.com:8000", "", IssuerACME},
	{" HTTPS://Shop.Example.COM.:8000/ ", "shop.example.com:8000", IssuerACME},
	{"shop.example.com/:8000", "shop.example.com:8000", IssuerACME},
	{"shop.example.com/API/v1/:80,strip", "shop.example.com/API/v1:80,strip", IssuerACME},
	{"Bücher.example:80", "xn--bcher-kva.example:80", IssuerACME},
	{"r3--a.example.com:80,issuer=acme", "r3--a.example.com:80", IssuerACME},
	{"http://shop.example.com:80", "", ""},
	{"http://*.example.com:80", "", ""},
	{"*.example.com:80,cert=c,key=k", "", IssuerSecret},
	{"example.com:80,key=c,cert=c", "example.com:80,cert=c", IssuerSecret},
	{"*.apps.internal:80", "", IssuerCluster},
	{"wiki:80", "", IssuerCluster},
	{"nas.home.arpa:80", "", IssuerCluster},
	{"wiki.lan:80,issuer=acme", "", IssuerACME},
	{"example.com:80,issuer=cluster", "", IssuerCluster},
	{"192.0.2.1:80", "", IssuerCluster},
	{"[2001:DB8:0::1]/a:80", "[2001:db8::1]/a:80", IssuerCluster},
	{"www.example.com,redirect=https://Example.com/", "www.example.com,redirect=example.com", IssuerACME},
	{"a.com:80,HSTS,stream=true,compress=false,sticky", "a.com:80,sticky,stream,hsts", IssuerACME},
	{"a.com:80,compress,auth=team,error-page=sorry", "", IssuerACME},
	{"a.com:80,allow=10.1.2.3/8,allow=2001:DB8::1", "a.com:80,allow=10.0.0.0/8,allow=2001:db8::1/128", IssuerACME},
	{"a.com:80,header=x-a:%20b=1%2c%20c%25,header=server:", "a.com:80,header=X-A:b=1%2C%20c%25,header=Server:", IssuerACME},
	{"*.example.com:80", "", IssuerACME},
	{"192.0.2.1:80,issuer=acme", "", IssuerACME},
	{"a.com/hook:80,dotfiles=yes,allow=off,auth=off", "a.com/hook:80,auth=off,allow=off,dotfiles", IssuerACME},
	{"a.com:80,allow=private,allow=203.0.113.0/24", "", IssuerACME},
	{"a.com/tcp:80", "", IssuerACME},
}

var badRoutes = map[string]string{
	"":                                  "as in shop.example.com:8000",
	"80:8000":                           "the name that visitors type",
	"8000":                              "the name that visitors type",
	"/api:8000":                         "the name that visitors type",
	"0.0.0.0:80":                        "visitors cannot ask",
	"https://shop.example.com":          "write shop.example.com:PORT",
	"http://shop.example.com:8000/api":  "write http://shop.example.com/api:8000",
	"shop.example.com:443:8000":         "write shop.example.com:8000",
	"shop.example.com:443/api:8000":     "write shop.example.com/api:8000",
	"shop.example.com:0":                "from 1 to 65535",
	"shop.example.com:65536":            "from 1 to 65535",
	"shop.example.com:":                 "from 1 to 65535",
	"tcp://db.example.com:5432":         "publish a port",
	"2001:db8::1:80":                    "brackets",
	"a_b.example.com:80":                "not a host name",
	"a..com:80":                         "not a host name",
	"-a.com:80":                         "not a host name",
	strings.Repeat("a", 64) + ".com:80": "at most 63",
	"192.0.2.300:80":                    "neither",
	"a.*.com:80":                        "whole first part",
	"*.internal:80":                     "*.NAME.internal",
	"a.com/api/*:80":                    "leave out the *",
	"a.com/a/../b:80":                   "..",
	"a.com/a?b:80":                      "query",
	"a.com:80 b.com:80":                 "each route by itself",
	"a.com:80,b.com:80":                 "each route by itself",
	"a.com:80,stripe":                   "unknown option",
	"a.com:80,strip":                    "no path to strip",
	"a.com:80,cert=a,cert=b":            "twice",
	"a.com:80,cert=./a.pem":             "secret create",
	"a.com:80,key=k":                    "needs cert=",
	"a.com:80,cert=c,issuer=acme":       "keep one",
	"http://a.com:80,cert=c":            "no certificate",
	"a.com,redirect=A.com":              "itself",
	"a.com:80,redirect=b.com":           "write a.com,redirect=b.com",
	"a.com,redirect=b.com/x":            "without path or port",
	"a.com/" + strings.Repeat("a", 255): "at most 255",

	"a.test:8000/tcp":                  "write a.test:8000,",
	"http://a.test/api:8000/UDP":       "write http://a.test/api:8000,",
	"a.com:80,auth":                    "name of a secret",
	"a.com:80,auth=a,auth=b":           "twice",
	"a.com:80,allow=":                  "neither an IP address",
	"a.com:80,allow=10.0.0.1,10.0.0.2": "write allow=10.0.0.2",
	"a.com:80,auth=off,auth=b":         "twice",
	"a.com:80,allow=off,allow=::1":     "keep either",
	"a.com:80,allow=::1,allow=off":     "keep either",
	"a.com:80,sticky=cookie":           "true or false",
	"a.com:80,header=X-A":              "a colon",
	"a.com:80,header=X-A:1%0D%0AX-B:2": "one line",
	"a.com:80,header=X-A:100%":         "%25",
	"a.com:80,header=content-length:1": "cannot set",
	"a.com:80,error-page=./sorry.html": "config create",
	"a.com,redirect=b.com,sticky":      "reaches no container",

	"a.com:80" + strings.Repeat(",allow=::1", MaxRouteAllow+1):      "at most 200",
	"a.com:80,header=A:" + strings.Repeat("a", MaxRouteHeaderBytes): "at most 8192",
}

func TestParseRoute(t *testing.T) {
	for _, c := range goodRoutes {
		if c.canonical == "" {
			c.canonical = c.text
		}
		if r, err := ParseRoute(c.text); err != nil || r.String() != c.canonical || r.Issuer != c.issuer {
			t.Errorf("%q: %s from %q, %v", c.text, r, r.Issuer, err)
		}
	}

	for text, want := range badRoutes {
		if _, err := ParseRoute(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestRoutesKeepsTheGoodOnes(t *testing.T) {
	for label, want := range map[string]string{
		"a.com:80\n\tb.com:80 A.com:80": "",
		"a.com:80 c.com b.com:80":       "lacks the port",
		"a.com:80 a.com:81 b.com:80":    "both for a.com",
	} {
		routes, err := Routes(map[string]string{LabelRoutes: label})
		if RoutesLabel(routes) != "a.com:80 b.com:80" || (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v", label, routes, err)
		}
	}
}

func FuzzParseRoute(f *testing.F) {
	for _, c := range goodRoutes {
		f.Add(c.text)
	}
	for text := range badRoutes {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseRoute(text)
		if err != nil {
			return
		}

		if again, err := Routes(map[string]string{LabelRoutes: r.String()}); err != nil || len(again) != 1 || again[0] != r {
			t.Fatalf("%q is %#v, whose text is %#v, %v", text, r, again, err)
		}
		for _, s := range []string{text, r.Name(), r.URL()} {
			if name, err := ParseRouteName(s); name != r.Name() {
				t.Fatalf("%q is named %q, not %q: %v", s, name, r.Name(), err)
			}
		}
	})
}
