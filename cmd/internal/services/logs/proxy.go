package logs

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Proxy is the container's ID by which a Host is asked for the log of its present proxy. Without one, that log is empty.
const Proxy = "edge-proxy"

// WriteProxies writes the logs of some hosts' proxies as api.LogLines: those so far by their time, and then to a follower each as
// it comes.
func (l *Logs) WriteProxies(ctx context.Context, nodes []string, o api.LogsOptions, w io.Writer) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// To a query, a host's proxies are one task that never ends.
	var proxies []*object.Task
	for _, id := range nodes {
		proxies = append(proxies, &object.Task{ID: id, Name: id, Node: id, Status: object.Status{State: swarm.TaskStateRunning, Container: Proxy}})
	}

	out := &clientWriter{w: w, failed: cancel, labelled: func(s *source) []byte {
		return encode(api.LogLine{Host: l.Name(s.task.Node), Time: s.last, Text: s.line})
	}}
	q := &query{Logs: l, o: o, out: out, begun: map[string]*taskLog{}}
	q.writePast(ctx, proxies)
	if o.Follow {
		q.begin(ctx, proxies, o.Tail)
		q.wg.Wait()
	}
}
