// Package fastpath forwards frames between the ports of a bridge without the bridge.
//
// A BPF classifier on each port's ingress looks up both MACs of a frame in a table. If the source belongs to that port and the
// destination to another, it hands the frame over. The bridge gets all the rest: broadcasts, frames for the bridge itself, and
// those of MACs that it has to learn. So a missing row or classifier costs only time.
//
// The classifier runs after the port's guard, and sees only what that has passed. The kernel keeps it and its table when the
// daemon exits.
package fastpath

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/bpf"
	"github.com/minictl/minictl/netdriver/nl"
)

// Capacity is the number of MACs that a Path holds. The kernel reserves 16 bytes for each.
const Capacity = 4096

// Port is a port of the bridge.
type Port struct {
	Index int
	Veth  bool // its other end is in another namespace
}

// Path is the fast path of the one bridge in a network namespace. It is not safe for concurrent use.
type Path struct {
	table   *ebpf.Map
	program *ebpf.Program

	ports      map[nl.HardwareAddr]Port // the table's content
	classified map[int]bool             // the links that run the program
}

// New loads an empty Path into the kernel. An error means that the kernel cannot have one.
func New() (*Path, error) {
	table, err := newTable()
	if err != nil {
		return nil, fmt.Errorf("create a BPF map: %w", err)
	}

	program, err := bpf.Classifier("minictl_fast", assemble(table, countsRedirectsToPeers()))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("load a BPF program: %w", err), table.Close())
	}

	return &Path{table: table, program: program, ports: map[nl.HardwareAddr]Port{}}, nil
}

// Set replaces the MACs and their ports. After an error, frames may go astray until Clear.
func (p *Path) Set(c *nl.Conn, ports map[nl.HardwareAddr]Port) error {
	if err := p.setTable(ports); err != nil {
		return err
	}

	classified := make(map[int]bool, len(p.classified))
	for _, port := range ports {
		if !p.classified[port.Index] && !classified[port.Index] {
			err := c.SetFilter(port.Index, nl.FastPathFilter, p.program.FD(), "minictl fast path")
			if err != nil && !errdefs.IsNotFound(err) { // else its container has just gone
				return err
			}
		}
		classified[port.Index] = true
	}

	p.classified = classified
	return nil
}

// setTable deletes first, to make room.
func (p *Path) setTable(ports map[nl.HardwareAddr]Port) error {
	for mac := range p.ports {
		if _, keep := ports[mac]; keep {
			continue
		}
		if err := p.table.Delete(mac[:]); err != nil {
			return fmt.Errorf("delete %s from a BPF map: %w", mac, err)
		}
		delete(p.ports, mac)
	}

	for mac, port := range ports {
		if p.ports[mac] == port {
			continue
		}
		if err := p.table.Put(mac[:], rowOf(port)); err != nil {
			return fmt.Errorf("put %s into a BPF map: %w", mac, err)
		}
		p.ports[mac] = port
	}
	return nil
}

// Close releases the Path, which goes on forwarding until Clear or the end of its ports. It does nothing on a nil Path.
func (p *Path) Close() {
	if p != nil {
		p.program.Close()
		p.table.Close()
	}
}

// Clear leaves all frames of a namespace to its bridge again, whichever process has set the Path.
func Clear(c *nl.Conn) error {
	return c.EachLink(func(l nl.Link) error {
		if err := c.RemoveFilter(l.Index, nl.FastPathFilter); !errdefs.IsNotFound(err) {
			return err
		}
		return nil
	})
}
