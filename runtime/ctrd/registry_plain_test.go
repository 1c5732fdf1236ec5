package ctrd

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/minictl/minictl/runtime/image"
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

	r := &Runtime{cfg: Config{Registries: func() image.Registries { return image.Registries{} }}}
	host, err := r.registryHost(l.Addr().String(), nil)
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
