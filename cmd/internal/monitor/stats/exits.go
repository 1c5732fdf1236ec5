package stats

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/exitlog"
)

// exitsTimeout bounds the wait for a host's exits, so that one slow host does not hold up the history or the charts.
const exitsTimeout = 5 * time.Second

// callExits asks a host for its records. JSON takes up to six bytes for one of a line's.
var callExits = rpc.Call[api.ExitsRequest, []api.ReplicaExit]{
	Name: "stats/exits", Callers: rpc.Managers, Idempotent: true, MaxResponse: exitlog.MaxRecords * 8 * untrusted.MaxLogBytes,
}

// ServeExits lets the managers read this host's exits.
func ServeExits(log *exitlog.Log) rpc.Handler {
	return callExits.Handle(func(_ context.Context, req api.ExitsRequest) ([]api.ReplicaExit, error) { return log.List(req), nil })
}

// ClusterExits asks all hosts for their replicas' exits. The archive has no copy, because the last lines stay where the logs are.
func (c *Collector) ClusterExits(ctx context.Context, req api.ExitsRequest) (history api.ExitHistory) {
	ctx, cancel := context.WithTimeout(ctx, exitsTimeout)
	defer cancel()

	members := slices.DeleteFunc(slices.Clone(c.Cluster.Members()), func(m node.Member) bool { return m.Witness })
	responses := make([][]api.ReplicaExit, len(members))
	errs := make([]error, len(members))
	var calls sync.WaitGroup
	for i, member := range members {
		errs[i] = errdefs.ErrUnavailable
		if member.Alive() {
			calls.Go(func() { responses[i], errs[i] = callExits.Do(ctx, c.Peers, member.ID, req) })
		}
	}
	calls.Wait()

	var silent []string
	for i, member := range members {
		if errs[i] != nil {
			silent = append(silent, member.Name)
		}
		history.Exits = append(history.Exits, attributeExits(responses[i], member.Name, req)...)
	}
	slices.SortStableFunc(history.Exits, func(a, b api.ReplicaExit) int { return a.First.Compare(b.First) })
	if len(silent) > 0 {
		history.Warning = "The exits of replicas on " + strings.Join(silent, ", ") + " are missing: no answer."
	}
	return history
}

// attributeExits sets the host's name in its records, and makes them fit to be shown, since the host may be a worker.
func attributeExits(sent []api.ReplicaExit, host string, req api.ExitsRequest) (exits []api.ReplicaExit) {
	for _, exit := range untrusted.First(sent, exitlog.MaxRecords) {
		exit, isWanted := req.Select(exit)
		if !isWanted || !isPlausible(exit.First) || !isPlausible(exit.Time) {
			continue
		}
		exit.First = exit.First.UTC()
		exit.Time = exit.Time.UTC()
		exit.Host = host
		exit.Stack = untrusted.Word(exit.Stack)
		exit.Service = untrusted.Word(exit.Service)
		exit.Container = untrusted.Word(exit.Container)
		exit.Reason = untrusted.Line(exit.Reason)
		exit.Log = untrusted.Log(exit.Log)
		exits = append(exits, exit)
	}
	return exits
}

// isPlausible allows for a wrong clock, but not for a time that JSON cannot hold.
func isPlausible(t time.Time) bool { return time.Since(t).Abs() < 100*365*24*time.Hour }

// exitEvents returns the charts' marks for some exits.
func exitEvents(exits []api.ReplicaExit) (events []api.StatsEvent) {
	for _, exit := range exits {
		event := api.StatsEvent{Kind: api.EventExit, Time: exit.First, Text: exit.Headline(), Replica: exit.Replica()}
		if exit.Count > 1 {
			event.End = exit.Time
		}
		events = append(events, event)
	}
	return newest(events)
}
