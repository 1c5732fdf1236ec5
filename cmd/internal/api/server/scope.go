package server

import (
	"context"
	"strings"
	"sync/atomic"
)

// swarmAsked is the context key of a per-connection flag, set once the client has requested /info.
type swarmAsked struct{}

// withSwarmAsked adds the swarmAsked flag to a connection's context.
func withSwarmAsked(ctx context.Context) context.Context {
	return context.WithValue(ctx, swarmAsked{}, new(atomic.Bool))
}

// stackClient reports whether the connection appears to belong to docker stack deploy. With remember, it first marks
// the connection as such.
//
// stack deploy refuses an external network unless its scope is "swarm", docker's newer name for "global". It sends the
// same request as docker network inspect, and differs only in having requested /info before.
func (c *call) stackClient(remember bool) bool {
	asked, ok := c.Context().Value(swarmAsked{}).(*atomic.Bool)
	if !ok || !strings.HasPrefix(c.UserAgent(), "Docker-Client/") {
		return false
	}
	if remember {
		asked.Store(true)
	}
	return asked.Load()
}
