package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// fakeRemote dials by calling itself.
type fakeRemote func(ref, user string) (io.ReadWriteCloser, error)

func (f fakeRemote) Dial(_ context.Context, ref, user string) (io.ReadWriteCloser, string, error) {
	conn, err := f(ref, user)
	return conn, "host2", err
}

func TestDialPassesBytesUntilTheClientHangsUp(t *testing.T) {
	near, far := net.Pipe()
	asked := make(chan string, 1)
	socket := serve(t, &fakes{r: func(ref, user string) (io.ReadWriteCloser, error) {
		asked <- ref + " by " + user
		return near, nil
	}})

	conn, in, res := rawConn(t, socket, "POST /cluster/dial?node=id2 HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
	if res.StatusCode != http.StatusSwitchingProtocols || res.Header.Get(api.NodeHeader) != "host2" {
		t.Fatalf("%s, %v", res.Status, res.Header)
	}
	if got, want := <-asked, fmt.Sprintf("id2 by uid %d", os.Geteuid()); got != want {
		t.Errorf("dialled %s, want %s", got, want)
	}

	io.WriteString(far, "down\n")
	if got, err := in.ReadString('\n'); got != "down\n" {
		t.Errorf("the client reads %q, %v", got, err)
	}

	io.WriteString(conn, "up")
	if got, err := io.ReadAll(io.LimitReader(far, 2)); string(got) != "up" {
		t.Errorf("the node reads %q, %v", got, err)
	}

	conn.Close()
	if got, err := io.ReadAll(far); len(got) > 0 || err != nil {
		t.Errorf("after the hang-up, the node reads %q, %v", got, err)
	}
}

func TestDialNeedsANodeAndAnUpgrade(t *testing.T) {
	for query, upgrade := range map[string]string{"?node=host2": "", "?node=": "tcp", "": "tcp"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, endpoint.ClusterDial.Path+query, nil)
		r.Header.Set("Upgrade", upgrade)

		if New((&fakes{}).config(t)).ServeHTTP(w, r); w.Code != http.StatusBadRequest {
			t.Errorf("%q, upgrade %q: %d", query, upgrade, w.Code)
		}
	}
}

type remoteConn struct{ net.Conn }

func (remoteConn) Caller() api.Caller {
	return api.Caller{Node: "host1", User: "uid 7", Target: "host2"}
}

// askFromHost1 serves a request that has come through the cluster's port.
func askFromHost1(t *testing.T, f *fakes, method, target string) *httptest.ResponseRecorder {
	t.Helper()
	ctx := router.WithConn(t.Context(), remoteConn{})

	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, target, strings.NewReader("hush"))
	r.Header.Set("X-Registry-Auth", "hush")
	New(f.config(t)).ServeHTTP(w, r)

	return w
}

func TestRemoteRequestsAreLoggedWithoutValues(t *testing.T) {
	f := &fakes{}
	askFromHost1(t, f, http.MethodHead, "/_ping")
	askFromHost1(t, f, http.MethodPost, "/v1.41/containers/create?name=hush")
	New(f.config(t)).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/local", nil))

	_, got, _ := strings.Cut(f.log.String(), " ") // after the time
	if want := `level=INFO msg="remote request" node=host1 user="uid 7" method=POST path=/v1.41/containers/create` + "\n"; got != want {
		t.Errorf("the log is\n%swant\n%s", got, want)
	}
}

func TestAdviceForARemoteRequestNamesTheHost(t *testing.T) {
	f := &fakes{}
	f.v.remove = func(string, bool) error { return errors.New("first run minictl stop db") }
	if w := askFromHost1(t, f, http.MethodDelete, "/volumes/data"); !strings.Contains(w.Body.String(), "minictl --node host2 stop db") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestRemoteRequestsCannotCutTheirConnection(t *testing.T) {
	for _, path := range []string{
		"/cluster/init", "/cluster/join", "/cluster/leave", "/cluster/recover", "/cluster/rejoin", "/cluster/restore",
		"/v1.41/swarm/init", "/v1.41/swarm/join", "/v1.41//swarm/leave/",
	} {
		if w := askFromHost1(t, &fakes{}, http.MethodPost, path); w.Code != http.StatusForbidden {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}

func TestThePageDialsNoHost(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, endpoint.ClusterDial.Path+"?node=host2", nil)
		r.Header.Set("Upgrade", "tcp")

		if WebPage(nil).ServeHTTP(w, r); w.Code < http.StatusBadRequest {
			t.Errorf("%s: %d", method, w.Code)
		}
	}
}
