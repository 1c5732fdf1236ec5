package metrics

import (
	"context"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// Counts holds the counters that are derived from the daemon's events. They start at zero with the daemon.
type Counts struct {
	exits    *prometheus.CounterVec
	restarts prometheus.Counter
	pulls    prometheus.Counter

	tasks  Tasks
	exited map[string]bool // IDs of the tasks' containers that have exited and still exist
}

// Tasks knows why tasks were created.
type Tasks interface {
	IsRestart(ctx context.Context, dockerID string) bool
}

// NewCounts returns counters at zero.
func NewCounts(tasks Tasks) *Counts {
	c := &Counts{
		tasks:  tasks,
		exited: map[string]bool{},
		exits: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "minictl_container_exits_total",
			Help: "Container exits on this host, by outcome: ok, error or out_of_memory.",
		}, []string{"how"}),
		restarts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "minictl_container_restarts_total",
			Help: "Container restarts on this host caused by a restart policy, including those of services.",
		}),
		pulls: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "minictl_image_pulls_total",
			Help: "Images pulled by this host.",
		}),
	}

	for _, how := range []string{"ok", "error", "out_of_memory"} {
		c.exits.WithLabelValues(how)
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *Counts) Describe(out chan<- *prometheus.Desc) {
	c.exits.Describe(out)
	c.restarts.Describe(out)
	c.pulls.Describe(out)
}

// Collect implements prometheus.Collector.
func (c *Counts) Collect(out chan<- prometheus.Metric) {
	c.exits.Collect(out)
	c.restarts.Collect(out)
	c.pulls.Collect(out)
}

// Source provides the daemon's events and the state of its containers.
type Source interface {
	FollowEvents(ctx context.Context, f api.Filters) <-chan events.Message
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
}

// Run counts until ctx ends.
func (c *Counts) Run(ctx context.Context, from Source) {
	for m := range from.FollowEvents(ctx, nil) {
		c.count(ctx, from, m)
	}
}

func (c *Counts) count(ctx context.Context, from Source, m events.Message) {
	switch {
	case m.Type == events.ImageEventType && m.Action == events.ActionPull:
		c.pulls.Inc()
	case m.Type != events.ContainerEventType:
	case m.Action == events.ActionDie:
		how := "error"
		if m.Actor.Attributes["exitCode"] == "0" {
			how = "ok"
		} else if r, err := from.ContainerInspect(ctx, m.Actor.ID, false); err == nil && r.State != nil && r.State.OOMKilled {
			how = "out_of_memory"
		}
		c.exits.WithLabelValues(how).Inc()

		if m.Actor.Attributes[object.LabelTaskID] != "" {
			c.exited[m.Actor.ID] = true
		}
	case m.Action == events.ActionDestroy:
		delete(c.exited, m.Actor.ID)
	case m.Action == events.ActionStart && c.isRestart(ctx, from, m.Actor):
		c.restarts.Inc()
	}
}

// isRestart reports whether a restart policy has started a container.
func (c *Counts) isRestart(ctx context.Context, from Source, started events.Actor) bool {
	if r, err := from.ContainerInspect(ctx, started.ID, false); err == nil && r.RestartCount > 0 { // a manual start resets the count
		return true
	}

	// A compose replica counts its restarts. The policy of Swarm's services creates a new container, unless there is no leader.
	task := started.Attributes[object.LabelTaskID]
	if c.exited[started.ID] {
		return !replica.RulesOfContainer(started.Attributes).KeepsContainer
	}
	return task != "" && c.tasks.IsRestart(ctx, task)
}
