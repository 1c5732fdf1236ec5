package survey

import (
	"context"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// A worker learns of the paths between itself and another host. Of the rest it learns only how much is wrong.
var (
	// Report which probes arrive.
	streamWatch = rpc.Stream[watchRequest]{Name: "stream/doctor-watch", Callers: rpc.Members}
	// Run a survey; for a worker, of the path back to it.
	callSurvey = newCall[surveyRequest, doctor.Facts]("survey", rpc.Members)
	// Count the problems of the cluster's status.
	callProblems = newCall[struct{}, int]("problems", rpc.Members)

	callFound     = newCall[struct{}, confirmed]("found", rpc.Managers)                    // the background results
	callContainer = newCall[containerRequest, doctor.Container]("container", rpc.Managers) // describe a container
	callAttempt   = newCall[attemptRequest, doctor.Attempt]("attempt", rpc.Managers)       // probe from one to another
	callConnect   = newCall[connectRequest, connection]("connect", rpc.Managers)           // connect to a published port
	callPassed    = newCall[connection, bool]("passed", rpc.Managers)                      // whether that came through
	callTrial     = newCall[struct{}, doctor.Trial]("trial", rpc.Managers)                 // start and remove a container
	callProxy     = newCall[proxyRequest, doctor.Proxy]("proxy", rpc.Managers)             // describe ports 80 and 443

	// List the published ports that the host's firewall closes.
	callFirewall = newCall[firewallRequest, []api.FirewalledPort]("firewall", rpc.Managers)
)

// maxAnswer bounds the size of a response, in bytes.
const maxAnswer = 4 << 20

func newCall[Req, Resp any](name string, callers rpc.Callers) rpc.Call[Req, Resp] {
	return rpc.Call[Req, Resp]{Name: "stream/doctor-" + name, Callers: callers, Idempotent: true, MaxResponse: maxAnswer}
}

// Handlers returns what members can ask.
func (s *Survey) Handlers() rpc.Handlers {
	return rpc.Handlers{
		streamWatch.Handle(s.serveWatch), callSurvey.Handle(s.serveSurvey), callFound.Handle(s.serveFound), callProblems.Handle(s.serveProblems),
		callContainer.Handle(s.serveContainer), callAttempt.Handle(s.serveAttempt), callTrial.Handle(s.serveTrial),
		callConnect.Handle(s.serveConnect), callPassed.Handle(s.servePassed), callProxy.Handle(s.serveProxy), callFirewall.Handle(s.serveFirewall),
	}
}

// ask makes a call on a host, which may be this one. A worker's error is quoted.
func ask[Req, Resp any](ctx context.Context, s *Survey, call rpc.Call[Req, Resp], node cluster.NodeID, req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*surveyTime)
	defer cancel()

	_, isWorker := s.worker(node)
	resp, err := call.Do(ctx, s.peers, node, req)
	if isWorker {
		err = untrusted.Error(err)
	}
	return resp, err
}
