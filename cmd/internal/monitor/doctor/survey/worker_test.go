package survey

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/testing/lab"
)

// opened is what a member got from another's stream.
type opened struct {
	Denied bool
	First  json.RawMessage
}

// open lets a test use a member's certificate for a request that its doctor would not make.
func (s *Survey) open(w http.ResponseWriter, r *http.Request) {
	var request json.RawMessage
	_ = json.NewDecoder(r.Body).Decode(&request)

	var first json.RawMessage
	stream, err := s.peers.Send(r.Context(), s.member(r.PathValue("host")).ID, rpc.Request{Name: r.PathValue("stream"), Body: request})
	if err == nil {
		defer stream.Close()
		err = json.NewDecoder(stream).Decode(&first)
	}
	_ = json.NewEncoder(w).Encode(opened{errdefs.IsPermissionDenied(err), first})
}

// workersPaths checks that a worker's blocked port is found from both sides, with the same cure.
func workersPaths(t *testing.T, l *lab.Lab, manager, worker *host) {
	healthy(t, l, manager, "")
	worker.MustRun("iptables", "-A", "INPUT", "-p", "udp", "--dport", "4789", "-j", "DROP")
	for _, h := range []*host{manager, worker} {
		r := h.examine(l)
		if len(r.Findings) != 1 || r.Findings[0].On != "host4" || r.Findings[0].Cure != "iptables -I INPUT -p udp --dport 4789 -j ACCEPT" {
			t.Errorf("%s tells %s", h.Name(), text(r))
		}
	}

	worker.MustRun("iptables", "-F")
	l.Eventually(time.Minute, func() error {
		r := worker.examine(l)
		var steps []string
		for _, s := range r.Steps {
			steps = append(steps, s.What+" "+s.Result)
		}

		if len(r.Findings) > 0 || !slices.Equal(steps, []string{"host1 - host4 ok", "host2 - host4 ok", "host3 - host4 ok", "other hosts skipped"}) {
			return fmt.Errorf("the worker tells %s", text(r))
		}
		return nil
	})
}

// workersStreams checks that a worker gets nothing from a manager but the path between them and the number of problems.
func workersStreams(t *testing.T, l *lab.Lab, manager, worker *host) {
	open := func(stream string, request json.RawMessage) (out opened) {
		worker.ask(l, http.MethodPost, "/open/host1/"+stream, request, &out)
		return out
	}

	manager.MustRun("iptables", "-P", "FORWARD", "DROP")
	if r := manager.examine(l); !slices.ContainsFunc(r.Findings, func(f api.Finding) bool { return f.Code == "firewall" }) {
		t.Fatalf("the manager has nothing to hide: %s", text(r))
	}

	for _, h := range new(Survey).Handlers() {
		stream := h.Name
		got := open(stream, json.RawMessage("{}"))
		if allowed := stream == streamWatch.Name || stream == callSurvey.Name || stream == callProblems.Name; got.Denied == allowed {
			t.Errorf("%s: %s", stream, text(got))
		}
		for _, hidden := range []string{"FORWARD", "host2", "host3"} {
			if strings.Contains(string(got.First), hidden) {
				t.Errorf("%s tells of %s: %s", stream, hidden, got.First)
			}
		}
	}

	if got := open(callSurvey.Name, json.RawMessage(`{"of": "another"}`)); !got.Denied {
		t.Errorf("a survey of another host: %s", text(got))
	}
}
