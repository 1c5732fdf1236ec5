package server

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// namedDialer reaches a test's server, whatever its host says.
type namedDialer struct {
	listenerDialer
	host string
}

func (d namedDialer) DaemonHost() string { return d.host }

// The server writes each line only once the client has the one before, so a line that stays in a buffer ends the test.
func TestLogLinesAreCompressedForDistantClientsAndStayLive(t *testing.T) {
	for host, wantEncoding := range map[string]string{client.DefaultDockerHost: "", "tcp://manager:2376": "gzip"} {
		const lines = 3
		received := make(chan struct{})
		encoding := make(chan string, 1)
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = (&router.Request{Request: r}).SendLogLines(w, func(out io.Writer) error {
				for slot := range lines {
					_ = json.NewEncoder(out).Encode(api.LogLine{Slot: slot, Text: []byte("hello\n")})
					within(t, received, "the client's receipt of a line")
				}
				return nil
			})
			encoding <- w.Header().Get("Content-Encoding")
		}))
		defer srv.Close()

		got := 0
		cl := clusterapi.New(namedDialer{listenerDialer{srv.Listener}, host})
		err := cl.StackLogs(t.Context(), api.StackLogsOptions{}, func(line api.LogLine) error {
			if line.Slot != got || string(line.Text) != "hello\n" {
				t.Errorf("%s: line %d is %+v", host, got, line)
			}
			got++
			received <- struct{}{}
			return nil
		})
		if used := <-encoding; err != nil || got != lines || used != wantEncoding {
			t.Errorf("%s: %d lines in the encoding %q, %v; want %d in %q", host, got, used, err, lines, wantEncoding)
		}
	}
}
