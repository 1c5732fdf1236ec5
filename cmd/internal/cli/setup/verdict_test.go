package setup

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/client"
	"google.golang.org/grpc/test/bufconn"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// slowManager returns a client of a manager whose doctor takes longer than settleLimit. Each run of doctor gives the next
// of the reports, and the last one is repeated.
func slowManager(t *testing.T, reports [][]api.Finding) *client.Client {
	mux := http.NewServeMux()
	mux.HandleFunc("/cluster/status", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") })
	mux.HandleFunc("/cluster/stacks", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode([]api.Stack{{Name: "shop", Releases: []api.Release{{State: api.ReleaseDeployed}}}})
	})
	mux.HandleFunc("/cluster/doctor", func(w http.ResponseWriter, _ *http.Request) {
		<-time.After(settleLimit + time.Second) // synctest's virtual time
		json.NewEncoder(w).Encode(api.DoctorReport{Findings: reports[0]})
		if len(reports) > 1 {
			reports = reports[1:]
		}
	})

	listener := bufconn.Listen(4096)
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, mux)

	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	manager, err := client.New(client.WithHost("tcp://manager.invalid"), client.WithDialContext(dial))
	if err != nil {
		t.Fatal(err)
	}
	return manager
}

func TestVerdictOnASlowHost(t *testing.T) {
	var (
		trialFailed   = problem.TrialFailed.New("new", api.Finding{Hosts: []string{"new"}})
		portTaken     = problem.ProxyDown.New("new", api.Finding{Hosts: []string{"new"}})
		starting      = problem.ProxyDown.New("new", api.Finding{Hosts: []string{"new"}, Severity: api.SeverityWarning})
		otherStarting = problem.ProxyDown.New("old", api.Finding{Hosts: []string{"old"}, Severity: api.SeverityWarning})
	)
	for name, c := range map[string]struct {
		reports [][]api.Finding
		works   bool
	}{
		"trials time out while the proxy starts": {
			reports: [][]api.Finding{{trialFailed, starting}, {trialFailed, starting}, {trialFailed, starting}, nil},
			works:   true,
		},
		"the proxy comes up during a trial that times out": {
			reports: [][]api.Finding{{starting}, {trialFailed}, nil},
			works:   true,
		},
		"a proxy that never starts is a failure": {
			reports: [][]api.Finding{{starting}},
		},
		"a proxy that has failed gets no more time": {
			reports: [][]api.Finding{{portTaken}, {portTaken}, nil},
		},
		"another host's proxy gives no more time": {
			reports: [][]api.Finding{{trialFailed, otherStarting}, {trialFailed, otherStarting}, nil},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := &addition{
					c:       console.New(io.NopCloser(strings.NewReader("")), io.Discard, io.Discard),
					plan:    plan.Addition{Name: "new"},
					manager: slowManager(t, c.reports),
				}
				err := a.judge(t.Context())
				if err != nil && !strings.Contains(err.Error(), "does not work yet") {
					t.Fatal(err)
				}
				if works := err == nil; works != c.works {
					t.Errorf("the host works: %t, want %t", works, c.works)
				}
			})
		})
	}
}

func TestOnlyANewMemberIsToldToRebalance(t *testing.T) {
	for entry, want := range map[plan.Entry]bool{plan.Join: true, plan.Stay: false} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			a := &addition{
				c:       console.New(io.NopCloser(strings.NewReader("")), &out, io.Discard),
				host:    &host{},
				cluster: &plan.Cluster{},
				plan:    plan.Addition{Name: "new", Entry: entry},
				manager: slowManager(t, [][]api.Finding{nil}),
			}
			if err := a.judge(t.Context()); err != nil || strings.Contains(out.String(), "minictl cluster rebalance") != want {
				t.Errorf("entry %d: got %v after\n%s", entry, err, &out)
			}
		})
	}
}
