package probe

import (
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

func TestSiteMustAnswerAsBefore(t *testing.T) {
	var status atomic.Int64
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "shop.test" || r.TLS.ServerName != "shop.test" {
			http.NotFound(w, r)
			return
		}
		w.WriteHeader(int(status.Load()))
	}))
	defer proxy.Close()
	address := proxy.Listener.Addr().String()

	status.Store(http.StatusUnauthorized)
	passing := Prober{}.Passing(t.Context(), []adoption.Check{
		{Address: address, Site: "shop.test", TLS: true},
		{Address: address, Site: "gone.test", TLS: true},
	})
	if len(passing) != 1 || passing[0].Site != "shop.test" {
		t.Fatalf("passing: %v", passing)
	}

	for now, passes := range map[int64]bool{401: true, 200: true, 302: true, 403: false, 404: false, 502: false} {
		status.Store(now)
		if err := (Prober{}).Await(t.Context(), passing); (err == nil) != passes {
			t.Errorf("status %d: %v", now, err)
		}
	}
}

func TestPortThatOnlyAcceptsDoesNotAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		serve  func(net.Conn)
		passes bool
	}{
		"silent":         {func(net.Conn) {}, true},
		"greets":         {func(conn net.Conn) { _, _ = conn.Write([]byte{'+'}) }, true},
		"Docker's proxy": {func(conn net.Conn) { _ = conn.Close() }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			defer client.Close()
			go c.serve(server)
			if err := checkOpen(client); (err == nil) != c.passes {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
