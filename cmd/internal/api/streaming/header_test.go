package streaming

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"
)

// The client reads only when all has been sent, and drops what comes with the header.
func TestHeaderComesAlone(t *testing.T) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	sent := make(chan struct{})
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(sent)
		if conn, err := Hijack(w, r, "text/plain"); err == nil {
			_, _ = io.WriteString(conn, "output")
			_ = conn.Close()
		}
	}))

	conn, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if _, err := io.WriteString(conn, "POST / HTTP/1.1\r\nHost: h\r\nUpgrade: tcp\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	<-sent

	if _, err := conn.Read(make([]byte, 8192)); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(conn); string(rest) != "output" {
		t.Errorf("after the header: %q, %v", rest, err)
	}
}
