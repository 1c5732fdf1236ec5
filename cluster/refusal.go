package cluster

import (
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/transport"
)

// refusal is the reason another member gave for rejecting this host.
type refusal struct {
	reason string
	at     time.Time
}

// refused records a refusal reported by the transport.
func (c *Cluster) refused(reason string) {
	for _, class := range []error{errdefs.ErrPermissionDenied, transport.ErrCopy} { // users read this text
		reason = strings.TrimSuffix(reason, ": "+class.Error())
	}
	c.mu.Lock()
	first := c.lastRefusal.reason != reason
	c.lastRefusal = refusal{reason, time.Now()}
	c.mu.Unlock()
	if first {
		c.log.Error("the other members refuse this host", "err", reason)
	}
}

// Refused returns the reason why the other members reject this host, or "" if they do not. It can lag by the few
// seconds between connection attempts.
func (c *Cluster) Refused() string {
	if len(c.live()) > 0 {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastRefusal.at) > sightingTTL {
		return ""
	}
	// The sender speaks of this host in the third person.
	reason := strings.ReplaceAll(c.lastRefusal.reason, "node "+string(c.st.Self.ID), "this host")
	return strings.ReplaceAll(reason, "` on it", "` here")
}

// errCopy is the error for a host that has the key of a member which is up at another address, as after cloning a
// machine. The host that came first stays.
func (c *Cluster) errCopy(id NodeID) error {
	c.mu.Lock()
	n, ok := c.nodes[id]
	c.mu.Unlock()
	name := string(id)
	if ok {
		name = fmt.Sprintf("%s (%s)", n.Name, n.Addr.Addr())
	}
	return fmt.Errorf("node %s is up, and this host has its key: one machine was copied from the other, "+
		"or a backup of it was restored there. To make this one a node of its own, run `minictl cluster leave --force` on it, "+
		"give it a host name of its own, and join it: %w: %w",
		name, transport.ErrCopy, errdefs.ErrPermissionDenied)
}
