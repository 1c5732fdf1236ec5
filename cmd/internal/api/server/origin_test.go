package server

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
)

// TestSites drives the API as pages in a browser do, by a loopback port in plain text.
func TestSites(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	f := &fakes{}
	f.n.prune = func(api.Filters) (network.PruneReport, error) { return network.PruneReport{}, nil }
	cfg := f.config(t)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Serve(ctx, cfg.Log, l, New(cfg)) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()

	for _, c := range []struct {
		what, method, host string
		header             http.Header
		want               int
	}{
		{"a client", "POST", "", http.Header{}, http.StatusOK},
		{"a client by name", "GET", "localhost:2375", nil, http.StatusOK},
		{"another site's form", "POST", "", http.Header{"Origin": {"http://evil.example"}, "Content-Type": {"text/plain"}}, http.StatusForbidden},
		{"a file or a sandbox", "POST", "", http.Header{"Origin": {"null"}}, http.StatusForbidden},
		{"another port's page", "POST", "", http.Header{"Sec-Fetch-Site": {"same-site"}, "Origin": {"http://localhost:1"}}, http.StatusForbidden},
		{"a name that was pointed at 127.0.0.1", "GET", "evil.example:2375", nil, http.StatusForbidden},
		{"the same, posting", "POST", "evil.example", http.Header{"Origin": {"http://evil.example"}}, http.StatusForbidden},
	} {
		path := "/networks/prune"
		if c.method == "GET" {
			path = "/_ping"
		}

		req, err := http.NewRequestWithContext(t.Context(), c.method, "http://"+l.Addr().String()+path, strings.NewReader(""))
		if err != nil {
			t.Fatal(err)
		}

		req.Header, req.Host = c.header.Clone(), c.host
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}

		_ = resp.Body.Close()
		if resp.StatusCode != c.want {
			t.Errorf("%s: %d, want %d", c.what, resp.StatusCode, c.want)
		}
	}
}
