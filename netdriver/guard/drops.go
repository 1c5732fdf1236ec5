package guard

import (
	"errors"
	"sync"

	"github.com/minictl/minictl/netdriver/nl"
)

// Drops adds up what all guards have dropped. The kernel counts by port, and forgets a port that goes: this does not.
type Drops struct {
	mu    sync.Mutex
	ports map[port]uint64
	total uint64
}

// port is a link in a network namespace, which is named by its file; "" is the one that asks.
type port struct {
	namespace string
	index     int
}

// Count looks at the ports of some namespaces and gives the sum. Namespaces that are gone have no ports.
func (d *Drops) Count(namespaces ...string) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := map[port]uint64{}
	for _, ns := range namespaces {
		_ = count(ns, now) // the next look may do better
	}
	for p, n := range now {
		if before := d.ports[p]; before <= n {
			n -= before
		} // else another port has the number of one that is gone
		d.total += n
	}
	d.ports = now
	return d.total
}

func count(ns string, now map[port]uint64) (err error) {
	open := nl.Here
	if ns != "" {
		open = func() (*nl.Conn, error) { return nl.At(ns) }
	}

	c, err := open()
	if err != nil {
		return err
	}
	defer c.Close()

	dropped, err := c.IngressDrops()
	if err != nil {
		return err
	}

	for index, n := range dropped {
		name, ferr := c.IngressFilter(index)
		if err = errors.Join(err, ferr); name != "" {
			now[port{ns, index}] = n
		}
	}
	return err
}
