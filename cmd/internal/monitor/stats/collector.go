package stats

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// collectDelay is how long after the end of a minute it is fetched. The hosts' clocks differ a little.
	collectDelay   = 2 * time.Second
	collectTimeout = 10 * time.Second
)

// Cluster knows this host and the other members.
type Cluster interface {
	Self() node.Node
	Members() []node.Member
}

// Collector fills a manager's Archive, and answers queries from it.
type Collector struct {
	Log      *slog.Logger
	Archive  *Archive
	Cluster  Cluster
	Peers    rpc.Sender
	Store    store.Store
	Problems func(context.Context) []api.ProblemRecord

	next     map[node.ID]minute // the first minute to ask each host for, by its own clock
	services object.ServiceCache
}

// Run collects until ctx ends.
func (c *Collector) Run(ctx context.Context) {
	for {
		// Stretch lengthens the interval in a cluster of more than ten hosts, to limit the calls that each host gets.
		interval := wait.Stretch(time.Minute, len(c.Cluster.Members())).Round(time.Minute)
		if !wait.Sleep(ctx, time.Until(time.Now().Truncate(time.Minute).Add(interval+collectDelay))) {
			return
		}
		if err := c.collect(ctx); err != nil {
			c.Log.Debug("cannot store the stats", "err", err) // the status reports a full disk
		}
	}
}

// collect fetches the hosts' new frames, each with one minute's samples, and adds them to the archive.
func (c *Collector) collect(ctx context.Context) error {
	if c.Cluster.Self().IsWorker() {
		// Only managers keep an archive, and this host may have been one.
		return c.Archive.erase()
	}

	members := c.Cluster.Members()
	responses := c.fetch(ctx, members)
	claims := sync.OnceValue(func() workerClaims { return c.loadWorkerClaims(ctx) })
	now := minuteOf(time.Now())
	next := map[node.ID]minute{}
	frames := map[minute]map[string][]byte{}

	for i, member := range members {
		next[member.ID] = c.next[member.ID]
		if !responses[i].Now.IsZero() {
			next[member.ID] = minuteOf(responses[i].Now)
		}

		// Convert the member's minutes to this host's clock.
		clockOffset := minute(time.Since(responses[i].Now).Round(time.Minute) / time.Minute)
		for at, encoded := range responses[i].Frames {
			at += clockOffset
			// A host holds only its last minutesHeld minutes, so no other time is plausible.
			if at > now || at < now-minutesHeld {
				continue
			}
			if frames[at] == nil {
				frames[at] = map[string][]byte{}
			}
			frames[at][member.Name] = attribute(encoded, member.Name, func(s subject) bool { return !member.IsWorker() || claims().allow(member.ID, s) })
		}
	}

	for _, at := range slices.Sorted(maps.Keys(frames)) {
		if err := c.Archive.add(at, frames[at]); err != nil {
			return err
		}
	}
	c.next = next
	// If this host's clock was set back, the coming minutes already have samples, which would block the new ones.
	return c.Archive.forgetFuture(now)
}

// fetch asks the members for their new frames in parallel. The response is empty for a member that is down or fails the call.
func (c *Collector) fetch(ctx context.Context, members []node.Member) []minutesResponse {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()

	responses := make([]minutesResponse, len(members))
	var calls sync.WaitGroup
	for i, member := range members {
		if member.Alive() && !member.Witness { // a witness only votes, and runs no containers
			calls.Go(func() { responses[i], _ = callMinutes.Do(ctx, c.Peers, member.ID, c.next[member.ID]) })
		}
	}
	calls.Wait()
	return responses
}

// attribute sets the host's name in an encoded frame, and drops the samples that the host is not allowed to report.
func attribute(encoded []byte, host string, isAllowed func(subject) bool) []byte {
	f := frame{}
	own := f.of(subject{api.StatsHost, host})
	decode(encoded, func(s *sample) {
		if s.kind == api.StatsHost {
			own.gauges = s.gauges
		} else if isAllowed(s.subject) {
			f.of(s.subject).addHost(s)
		}
	})
	return f.encode(minuteSlotSize)
}

// workerClaims lists the subjects that workers may report on: the services of their own tasks, and existing routes.
type workerClaims struct {
	services map[node.ID][]string
	routes   map[string]bool
}

func (w workerClaims) allow(worker node.ID, s subject) bool {
	if s.kind == api.StatsRoute {
		// anyRoute is an empty sample that only shows that the host's HTTP proxy has reported.
		return s == anyRoute || w.routes[s.name]
	}
	return slices.Contains(w.services[worker], s.name)
}

// loadWorkerClaims allows nothing if the store cannot be read.
func (c *Collector) loadWorkerClaims(ctx context.Context) workerClaims {
	services, _ := c.services.Services(ctx, c.Store, store.ReadLocal)
	claims := workerClaims{services: map[node.ID][]string{}, routes: routesOf(services...)}
	tasks, _ := object.Tasks(ctx, c.Store, store.ReadLocal)
	for _, task := range tasks {
		claims.services[node.ID(task.Node)] = append(claims.services[node.ID(task.Node)], task.Name)
	}
	return claims
}

func routesOf(services ...*object.Service) map[string]bool {
	names := map[string]bool{}
	for _, service := range services {
		routes, _ := api.Routes(service.Spec.Labels) // the API stores only valid ones
		for _, route := range routes {
			names[route.Host+route.Path] = true
		}
	}
	return names
}
