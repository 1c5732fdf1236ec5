package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// runAgainst runs a command against a daemon that agrees to everything but backup ls, and answers with the given headers Server and
// Minictl-Protocol. It also returns the daemon's requests. Those that name the client's protocol end in a plus sign.
func runAgainst(t *testing.T, server, daemonProtocol, command string) (clitest.Result, []string) {
	t.Helper()
	var mu sync.Mutex
	var requests []string
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request := r.Method + " " + strings.TrimPrefix(r.URL.Path, "/v1.51")
		if r.Header.Get(api.ProtocolHeader) == strconv.Itoa(protocol.Number) {
			request += "+"
		}
		mu.Lock()
		requests = append(requests, request)
		mu.Unlock()

		w.Header().Set("Server", server)
		w.Header().Set("Api-Version", "1.51")
		if daemonProtocol != "" {
			w.Header().Set(api.ProtocolHeader, daemonProtocol)
		}
		if r.URL.Path == "/backups" {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, `{"Version": "7.7.7"}`)
	}))
	defer daemon.Close()

	result := clitest.Run(t, &clitest.Daemon{Host: "tcp://" + daemon.Listener.Addr().String()}, strings.Fields(command)...)
	mu.Lock()
	defer mu.Unlock()
	return result, slices.Clone(requests)
}

func TestListOfAManagerWithoutAQuorum(t *testing.T) {
	for _, hasQuorum := range []bool{true, false} {
		d := clitest.Start(t)
		d.Handle("GET /secrets", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(api.QuorumHeader, strconv.FormatBool(hasQuorum))
			clitest.JSON(200, `[]`)(w, r)
		})
		if r := clitest.Run(t, d, "secret", "ls"); r.Code != 0 || strings.Contains(r.Err, "no quorum") == hasQuorum {
			t.Errorf("with a quorum %t: %+v", hasQuorum, r)
		}
	}
}

func TestChangesThroughADaemonOfAnotherProtocol(t *testing.T) {
	for daemonProtocol, advice := range map[string]string{
		"":                                "run `minictl cluster upgrade`, or install minictl 7.7.7 on this machine\n",
		strconv.Itoa(protocol.Number + 1): "install minictl 7.7.7 on this machine\n",
	} {
		want := "cannot make changes, because the daemon is of another release: " + advice

		// These use moby's client, minictl's own, docker's commands and BuildKit's.
		for _, command := range []string{"volume create data", "stop web", "alert rm mail", "cluster token", "service rm web", "build ."} {
			result, requests := runAgainst(t, api.ServerName, daemonProtocol, command)
			if result.Code != 1 || !strings.Contains(result.Err, want) || strings.Contains(result.Err, "connect") {
				t.Errorf("%s with protocol %q: %+v", command, daemonProtocol, result)
			}
			isChange := func(r string) bool { return !strings.HasPrefix(r, "GET") && r != "HEAD /_ping" && r != "POST /grpc+" }
			if slices.ContainsFunc(requests, isChange) {
				t.Errorf("%s with protocol %q has sent %q", command, daemonProtocol, requests)
			}
		}

		if result, _ := runAgainst(t, api.ServerName, daemonProtocol, "backup ls"); result.Code != 1 || !strings.Contains(result.Err, want) {
			t.Errorf("a route that protocol %q lacks: %+v", daemonProtocol, result)
		}

		for command, warns := range map[string]bool{"version": true, "cluster status": true, "wait web": false, "volume inspect data": false} {
			result, _ := runAgainst(t, api.ServerName, daemonProtocol, command)
			if result.Code != 0 || result.Out == "" || strings.HasSuffix(result.Err, want) != warns {
				t.Errorf("%s with protocol %q: %+v", command, daemonProtocol, result)
			}
		}
	}
}

func TestRequestsOfTheProtocolCheck(t *testing.T) {
	for server, daemonProtocol := range map[string]string{api.ServerName: strconv.Itoa(protocol.Number), "Docker/28.0.0 (linux)": ""} {
		for command, want := range map[string][]string{
			"volume create data": {"HEAD /_ping", "POST /volumes/create+"},
			"version":            {"HEAD /_ping", "GET /version"},
			"cluster status":     {"GET /cluster/status"},
			"cluster leave":      {"GET /cluster/status", "POST /cluster/leave+"},
			"alert rm a b":       {"GET /_ping", "DELETE /cluster/alerts/a+", "DELETE /cluster/alerts/b+"},
		} {
			if result, got := runAgainst(t, server, daemonProtocol, command); result.Code != 0 || result.Err != "" || !slices.Equal(got, want) {
				t.Errorf("%s against %s: %+v\n got %q\nwant %q", command, server, result, got, want)
			}
		}
	}
}
