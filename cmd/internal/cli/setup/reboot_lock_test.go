package setup

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// fakeManager grants the reboot claim to one token at a time. It uses no socket, so that it works under synctest.
type fakeManager struct {
	mux *http.ServeMux

	mu       sync.Mutex
	claim    api.StackClaim
	renewals int
}

func newFakeManager() *fakeManager {
	m := &fakeManager{mux: http.NewServeMux()}
	m.mux.HandleFunc("PUT /cluster/stacks/node.reboot/claim", m.serveClaim)
	m.mux.HandleFunc("DELETE /cluster/stacks/node.reboot/claim", m.serveUnclaim)
	return m
}

func (m *fakeManager) Dialer() func(context.Context) (net.Conn, error) {
	return func(context.Context) (net.Conn, error) {
		clientEnd, serverEnd := net.Pipe()
		go m.serveOneRequest(serverEnd)
		return clientEnd, nil
	}
}

func (m *fakeManager) DaemonHost() string { return "unix:///manager.sock" }

func (m *fakeManager) serveOneRequest(conn net.Conn) {
	defer conn.Close()
	request, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}

	recorder := httptest.NewRecorder()
	m.mu.Lock()
	m.mux.ServeHTTP(recorder, request)
	m.mu.Unlock()
	recorder.Result().Write(conn)
}

func (m *fakeManager) serveClaim(w http.ResponseWriter, r *http.Request) {
	var claim api.StackClaim
	if err := json.NewDecoder(r.Body).Decode(&claim); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	var response api.StackClaimResponse
	switch m.claim.Token {
	case "":
		m.claim = claim
	case claim.Token:
		m.renewals++
	default:
		response.Holder = m.claim.Holder
	}
	json.NewEncoder(w).Encode(response)
}

func (m *fakeManager) serveUnclaim(_ http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Get("token") == m.claim.Token {
		m.claim = api.StackClaim{}
	}
}

func (m *fakeManager) renewalCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.renewals
}

func newTestReboot(manager *fakeManager) *reboot {
	c := console.New(io.NopCloser(strings.NewReader("")), io.Discard, io.Discard)
	return &reboot{fleet: &fleet{c: c, cluster: clusterapi.New(manager)}, clustered: true}
}

func mustLockReboot(t *testing.T, manager *fakeManager) (unlock func()) {
	t.Helper()
	unlock, err := newTestReboot(manager).lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return unlock
}

func TestRebootLockRefusesASecondRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		manager := newFakeManager()
		unlock := mustLockReboot(t, manager)
		defer unlock()

		_, err := newTestReboot(manager).lock(t.Context())
		if err == nil || !strings.Contains(err.Error(), "another node reboot is under way, as process ") {
			t.Errorf("got %v, want a refusal that names the first run", err)
		}
		if manager.renewalCount() == 0 {
			t.Error("the first run did not renew its claim while the second run waited")
		}
	})
}

func TestRebootLockPassesToAWaitingRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		manager := newFakeManager()
		unlockFirst := mustLockReboot(t, manager)
		go func() {
			synctest.Wait() // until the second run has been refused once
			unlockFirst()
		}()

		unlockSecond := mustLockReboot(t, manager)
		unlockSecond()
	})
}
