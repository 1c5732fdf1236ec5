package antispoof

import (
	"errors"
	"sync"

	"github.com/minictl/minictl/netdriver/nl"
)

// Drops totals the frames dropped by all anti-spoofing filters. Unlike the kernel's counters, the total outlives
// removed ports.
type Drops struct {
	mu    sync.Mutex
	ports map[port]uint64 // the kernel's counters at the previous Count
	total uint64
}

// port identifies a link by the path of its network namespace and its index. The empty path is the caller's namespace.
type port struct {
	namespace string
	index     int
}

// Count reads the counters in the given namespaces and returns the running total. It skips those that it cannot read.
func (d *Drops) Count(namespaces ...string) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()

	now := map[port]uint64{}
	for _, ns := range namespaces {
		if err := count(ns, now); err != nil {
			d.keepPrevious(ns, now)
		}
	}

	for p, n := range now {
		if before := d.ports[p]; before <= n {
			n -= before
		} // otherwise a new port has reused the index
		d.total += n
	}
	d.ports = now
	return d.total
}

// keepPrevious copies the previous counters of a namespace that could not be read to now. Otherwise the next Count would
// take its ports for new ones, and add their drops again.
func (d *Drops) keepPrevious(ns string, now map[port]uint64) {
	for p, n := range d.ports {
		if p.namespace == ns {
			now[p] = n
		}
	}
}

// count stores the drop counter of each filtered port of a namespace in now.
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
		name, ferr := c.Filter(index, nl.GuardFilter)
		err = errors.Join(err, ferr)
		if name != "" {
			now[port{ns, index}] = n
		}
	}
	return err
}
