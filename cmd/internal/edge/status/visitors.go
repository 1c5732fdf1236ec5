package status

import (
	"context"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// trafficTimeout keeps a host that has just died from holding up a deploy.
const trafficTimeout = time.Second

// FailingVisitors asks the hosts for which routes many of the latest requests have failed. The result is by Host+Path.
func FailingVisitors(ctx context.Context, peers rpc.Sender, members []cluster.Member) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, trafficTimeout)
	defer cancel()

	reports := make([]traffic.Report, len(members))
	var calls sync.WaitGroup
	for i, member := range members {
		if member.Alive() && !member.Witness {
			calls.Go(func() { reports[i], _ = supervisor.CallTraffic.Do(ctx, peers, member.ID, struct{}{}) }) // empty after an error
		}
	}
	calls.Wait()

	samples := map[string][]traffic.Sample{}
	for _, report := range reports {
		for route, recent := range report.Samples {
			samples[route] = append(samples[route], recent...)
		}
	}

	fails := map[string]bool{}
	for route, recent := range samples {
		fails[route] = traffic.FailsNow(recent)
	}
	return fails
}
