package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// echoDaemon answers with the request that it has got.
type echoDaemon struct{}

func (echoDaemon) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	fmt.Fprintf(w, "daemon got %s%s.", r.URL.RequestURI(), r.Header.Get("Cookie"))
	return w.Result(), nil
}

func (echoDaemon) StackLogs(_ context.Context, _ api.StackLogsOptions, handle func(api.LogLine) error) error {
	const at = "2026-01-02T03:04:05Z" // what has no time is a message, and leaves the log empty
	return errors.Join(
		handle(api.LogLine{Time: at, Text: []byte("fine\n")}),
		handle(api.LogLine{Time: at, Host: "a", Slot: 2, Text: []byte("\x1b[31mERROR\r\n")}),
	)
}

func (echoDaemon) Exits(_ context.Context, req api.ExitsRequest) (api.ExitHistory, error) {
	exit, _ := req.Select(api.ReplicaExit{Service: req.Service, Slot: 2, First: req.Since, Log: []string{"Error: boom"}})
	return api.ExitHistory{Exits: []api.ReplicaExit{exit}}, nil
}

func TestWhomTheDashboardAnswers(t *testing.T) {
	s := newServer("127.0.0.1:4000", echoDaemon{}, echoDaemon{})
	page := s.url(s.secret)
	for _, c := range []struct{ name, method, url, header, want string }{
		{"the page", "GET", page + "?service=web", "Cookie: a=b", "200 daemon got /?service=web."},
		{"a search", "GET", page + "logs?search=error", "", `200 {"Time":"2026-01-02T03:04:05Z","Replica":"2@a","Text":"ERROR"}`},
		{"last lines", "GET", page + "exits?service=web&since=2026-01-02T03:04:05Z", "",
			`200 [{"Time":"2026-01-02T03:04:05Z","Replica":"web.2","Log":["Error: boom"]}]`},
		{"last lines without the secret", "GET", "http://127.0.0.1:4000/exits", "", "403"},
		{"the ticket", "GET", s.url(s.ticket), "", "302"},
		{"the ticket again", "GET", s.url(s.ticket), "", "403"},
		{"no secret", "GET", "http://127.0.0.1:4000/logs", "", "403"},
		{"another host name", "GET", strings.Replace(page, "127.0.0.1", "evil.example", 1), "", "403"},
		{"another site", "GET", page, "Origin: https://evil.example", "403"},
		{"another local port", "GET", page, "Sec-Fetch-Site: same-site", "403"},
		{"a write", "POST", page, "", "405"},
		{"the rest of the API", "GET", page + "../secrets", "", "404"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(c.method, c.url, nil)
		if key, value, isSet := strings.Cut(c.header, ": "); isSet {
			r.Header.Set(key, value)
		}
		s.ServeHTTP(w, r)
		if got := fmt.Sprint(w.Code, w.Body); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

type deadDaemon struct{}

func (deadDaemon) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("connection refused")
}

func TestPageWithoutADaemonReloadsItself(t *testing.T) {
	s := newServer("127.0.0.1:4000", echoDaemon{}, deadDaemon{})
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequest("GET", s.url(s.secret), nil))
	if w.Code != http.StatusBadGateway || w.Header().Get("Refresh") == "" || !strings.Contains(w.Body.String(), "minictl cluster status") {
		t.Errorf("got %d, %v, %s", w.Code, w.Header(), w.Body)
	}
}
