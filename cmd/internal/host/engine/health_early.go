package engine

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/sockets"
	"github.com/minictl/minictl/runtime/container"
)

// Visitors may be waiting for a replica that starts, and docker's first check would come after 30 seconds.

// earlyPause returns the time between two early probes. It is short at first, when most programs get ready, and grows with a long
// start, which the probes must not slow down.
func earlyPause(s state.Status) time.Duration {
	const shortest, usual, shareOfLongStart = 100 * time.Millisecond, time.Second, 30
	age := time.Since(s.StartedAt)
	return max(shortest, min(age/2, usual), age/shareOfLongStart)
}

// earlyChecksOf returns the condition for a container's early probes, or nil if it gets none.
func earlyChecksOf(spec *container.Spec) (mayBeReady func(pid int) bool) {
	if service, _ := object.ServiceOf(spec); service == "" || spec.Config.Healthcheck.StartInterval != 0 {
		return nil
	}

	// The images of databases set their files up with a temporary server. That passes the usual checks, but takes no clients.
	hasData := slices.ContainsFunc(spec.Mounts, func(m container.Mount) bool { return !m.ReadOnly })
	if hasData && len(spec.Config.ExposedPorts) > 0 {
		return takesClients
	}
	return func(int) bool { return true }
}

// takesClients reports whether a process's network namespace has a TCP port open beyond loopback.
func takesClients(pid int) (listens bool) {
	_ = sockets.Each(pid, "tcp", func(s sockets.Socket) { // after an error, the regular probes remain
		listens = listens || (s.State == sockets.Listening && !s.Local.Addr().IsLoopback())
	})
	return listens
}
