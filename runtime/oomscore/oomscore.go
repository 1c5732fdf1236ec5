// Package oomscore chooses the order in which the kernel kills containers when a host runs out of memory.
package oomscore

import (
	"golang.org/x/sys/unix"
)

// gap is the difference between the scores. The kernel adds a score to the thousandths of the host's memory that a process uses, so
// a protected process is chosen only if it is larger than any other by 80 % of that memory.
const gap = 800

// Scores are values for oom_score_adj.
type Scores struct {
	Protected int // for the proxy and for replicas with data
	Other     int // for other replicas
}

// OfHost returns the scores that this process can give. A negative one needs CAP_SYS_RESOURCE, without which the container would
// not start. The other replicas' score is then raised instead.
func OfHost() Scores {
	var capabilities [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &capabilities[0])
	if err != nil || capabilities[0].Effective&(1<<unix.CAP_SYS_RESOURCE) == 0 {
		return Scores{Other: gap}
	}
	return Scores{Protected: -gap}
}
