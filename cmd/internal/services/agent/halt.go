package agent

import (
	"context"
	"sync"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// PrepareHalt takes this host's replicas out of load balancing where other hosts serve too, and lets their connections end.
// The containers of a halting host stop after its daemon has, so nobody would tell the other hosts.
func (a *Agent) PrepareHalt(ctx context.Context) {
	var wg sync.WaitGroup
	for _, t := range a.redundantTasks() {
		wg.Go(func() {
			if missing, err := a.cfg.Balancer.Withdraw(ctx, t.Status.Container); err != nil || len(missing) > 0 {
				a.log.Warn("halting a task that some hosts may still route to", "task", t.ID, "service", t.Name, "nodes", missing, "err", err)
			}
			if isolated(t) {
				drain(ctx, t.Grace(), func() (int, error) { return a.clients(t.Status.PID, false) })
			}
		})
	}
	wg.Wait()
}

// redundantTasks returns this host's running tasks whose service also runs on another live host.
func (a *Agent) redundantTasks() (redundant []*object.Task) {
	var running []*object.Task
	a.mu.Lock()
	for _, t := range a.view.Tasks {
		if t.Serves() {
			running = append(running, t)
		}
	}
	a.mu.Unlock()

	self := a.cfg.Node()
	runsElsewhere := map[string]bool{}
	for _, t := range running {
		if t.Node != self && a.cfg.Alive(t.Node) {
			runsElsewhere[t.Name] = true
		}
	}
	for _, t := range running {
		if t.Node == self && runsElsewhere[t.Name] {
			redundant = append(redundant, t)
		}
	}
	return redundant
}
