package imagestore

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/testing/registry"
)

// TestHangupFallback speaks plain HTTP to an insecure registry that ends the connection when it hears TLS.
func TestHangupFallback(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })

	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if r, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
				fmt.Fprintf(c, "HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(r.URL.Path), r.URL.Path)
			}
			c.Close()
		}
	}()

	host, err := NewTransfers(nil, nil).registries.registryHost(l.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := host.Client.Get("https://" + host.Host + "/v2/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if b, err := io.ReadAll(resp.Body); err != nil || string(b) != "/v2/" {
		t.Errorf("%q, %v", b, err)
	}
}

func TestAuthorities(t *testing.T) {
	dir := t.TempDir()
	if pool, err := authorities([]string{dir}, "h:1"); pool != nil || err != nil {
		t.Errorf("nothing laid down: %v, %v", pool, err)
	}

	reg, err := registry.Prepare(t.Context(), t.TempDir(), registry.Options{TLS: true})
	if err != nil {
		t.Fatal(err)
	}

	os.Mkdir(filepath.Join(dir, "h:1"), 0o755)
	file := filepath.Join(dir, "h:1", "ca.crt")
	os.WriteFile(file, reg.CA, 0o644)
	if pool, err := authorities([]string{dir}, "h:1"); pool == nil || err != nil {
		t.Errorf("one laid down: %v, %v", pool, err)
	}

	os.WriteFile(file, []byte("junk"), 0o644)
	if _, err := authorities([]string{dir}, "h:1"); !errdefs.IsInvalidArgument(err) {
		t.Errorf("junk: %v", err)
	}
}

func TestTransient(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{io.ErrUnexpectedEOF, true}, {&url.Error{Op: "Get", Err: &net.OpError{Op: "dial", Err: errors.New("refused")}}, true},
		{remoteerrors.ErrUnexpectedStatus{StatusCode: http.StatusBadGateway}, true}, {remoteerrors.ErrUnexpectedStatus{StatusCode: http.StatusTooManyRequests}, true},
		{remoteerrors.ErrUnexpectedStatus{StatusCode: http.StatusForbidden}, false}, {errors.New("unexpected commit digest"), false},
	} {
		if got := transient(fmt.Errorf("fetch: %w", c.err)); got != c.want {
			t.Errorf("%v: %v, want %v", c.err, got, c.want)
		}
	}
}

// A registry that asks for a client certificate gets the one in its directory.
func TestClientCertificate(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.TLS.PeerCertificates[0].Subject.CommonName)
	}))
	srv.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	srv.StartTLS()
	defer srv.Close()

	host, dir := srv.Listener.Addr().String(), t.TempDir()
	at := filepath.Join(dir, host)

	// The lab's registry brings a key and its certificate; here they are the client's.
	made := t.TempDir()
	if _, err := registry.Prepare(t.Context(), made, registry.Options{TLS: true}); err != nil {
		t.Fatal(err)
	}

	put := func(from, name string) {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(made, from))
		if err := errors.Join(err, os.MkdirAll(at, 0o755), os.WriteFile(filepath.Join(at, name), b, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	get := func() (string, error) {
		conf, err := registryTLS([]string{filepath.Join(dir, "none"), dir}, host)
		if err != nil {
			return "", err
		}
		conf.InsecureSkipVerify = true
		resp, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: conf}}).Get(srv.URL)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		return string(b), err
	}

	if got, err := get(); err == nil {
		t.Errorf("without a certificate: %s", got)
	}

	put("cert.pem", "client.cert")
	if _, err := get(); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "missing key "+filepath.Join(at, "client.key")) {
		t.Errorf("without its key: %v", err)
	}

	put("cert.pem", "client.key")
	if _, err := get(); !errdefs.IsInvalidArgument(err) {
		t.Errorf("a key that is none: %v", err)
	}

	put("key.pem", "client.key")
	if got, err := get(); err != nil || got != "lab registry" {
		t.Errorf("%q, %v", got, err)
	}
}
