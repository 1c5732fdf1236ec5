// Package isolate limits the endpoints with which a container exchanges frames, at the container's own bridge port.
//
// Each port belongs to a group. A Table lists the MACs that each group may exchange frames with, and two BPF classifiers on the port
// drop all other frames. One checks the destination of what the container sends. The other checks the source of what it would receive,
// which covers broadcasts, and senders on a host that lags behind. Package antispoof makes the source trustworthy.
//
// The classifiers keep no state, so a change applies to open connections too. They hold the Table's map, and so outlast the daemon.
package isolate

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/bpf"
	"github.com/minictl/minictl/netdriver/nl"
)

// maxRows bounds a table. A row takes memory only while it exists.
const maxRows = 1 << 16

// Table holds the MACs that the groups of one network's ports may exchange frames with. It is not safe for concurrent use.
type Table struct {
	kernel *ebpf.Map
	id     ebpf.MapID
	rows   map[row]bool      // what the map has
	groups map[string]uint32 // a number is never given to another group
}

// row is a key of the map.
type row struct {
	Group [4]byte
	MAC   nl.HardwareAddr
}

// NewTable returns a table that allows nothing.
func NewTable() (*Table, error) {
	kernel, err := bpf.Map(&ebpf.MapSpec{
		Name: "minictl_isolate", Type: ebpf.Hash, KeySize: uint32(binary.Size(row{})), ValueSize: 1, MaxEntries: maxRows,
		Flags: unix.BPF_F_NO_PREALLOC,
	})
	if err != nil {
		return nil, fmt.Errorf("create the table of allowed endpoints: %w", err)
	}
	info, err := kernel.Info()
	if err != nil {
		kernel.Close()
		return nil, fmt.Errorf("inspect the table of allowed endpoints: %w", err)
	}

	t := &Table{kernel: kernel, rows: map[row]bool{}, groups: map[string]uint32{}}
	t.id, _ = info.ID() // every kernel with clsact's BPF maps has IDs
	return t, nil
}

// Close releases the table. The ports that use it go on as they are.
func (t *Table) Close() { t.kernel.Close() }

// Set replaces the MACs that each group may exchange frames with.
func (t *Table) Set(allowed map[string][]nl.HardwareAddr) error {
	want := map[row]bool{}
	for group, macs := range allowed {
		for _, mac := range macs {
			want[row{Group: t.numberOf(group), MAC: mac}] = true
		}
	}

	for r := range t.rows {
		if want[r] {
			continue
		}
		if err := t.kernel.Delete(r); err != nil {
			return fmt.Errorf("remove an allowed endpoint: %w", err)
		}
		delete(t.rows, r)
	}
	for r := range want {
		if t.rows[r] {
			continue
		}
		if err := t.kernel.Put(r, uint8(1)); err != nil {
			return fmt.Errorf("add an allowed endpoint: %w", err)
		}
		t.rows[r] = true
	}
	return nil
}

func (t *Table) numberOf(group string) [4]byte {
	if t.groups[group] == 0 {
		t.groups[group] = uint32(len(t.groups) + 1)
	}
	return [4]byte(binary.BigEndian.AppendUint32(nil, t.groups[group]))
}

// Attach puts a port into a group, and reports whether a classifier was missing or another's. It replaces that one in a single step.
func (t *Table) Attach(c *nl.Conn, port int, group string) (changed bool, err error) {
	number := t.numberOf(group)
	name := fmt.Sprintf("minictl map %d group %x", t.id, number)
	for _, which := range []nl.Filter{nl.IsolateReceivedFilter, nl.IsolateSentFilter} {
		installed, err := c.Filter(port, which)
		if err != nil {
			return changed, err
		}
		if installed == name {
			continue
		}

		program, err := bpf.Classifier("minictl_isolate", t.program(number, which))
		if err != nil {
			return changed, fmt.Errorf("isolate port: %w", err)
		}
		err = c.SetFilter(port, which, program.FD(), name)
		program.Close() // the filter keeps a reference
		if err != nil {
			return changed, err
		}
		changed = true
	}
	return changed, nil
}

// Detach removes a port's classifiers, whichever table they use.
func Detach(c *nl.Conn, port int) error {
	return cmp.Or(c.RemoveFilter(port, nl.IsolateSentFilter), c.RemoveFilter(port, nl.IsolateReceivedFilter))
}

// program assembles one of a port's two classifiers.
func (t *Table) program(group [4]byte, which nl.Filter) asm.Instructions {
	const (
		destination, source, macSize = 0, 6, 6 // in the Ethernet header
		stackRow, stackMAC           = -16, -12
		multicastBit                 = 1
	)
	other := int32(source)
	if which == nl.IsolateSentFilter {
		other = destination
	}

	var w bpf.Writer
	w.Add(asm.Mov.Imm(asm.R2, other), asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, stackMAC), asm.Mov.Imm(asm.R4, macSize))
	w.Add(asm.FnSkbLoadBytes.Call(), asm.JNE.Imm(asm.R0, 0, "drop"))
	if which == nl.IsolateSentFilter { // a broadcast stays on its host, where each receiver's port checks it
		w.Add(asm.LoadMem(asm.R0, asm.RFP, stackMAC, asm.Byte), asm.JSet.Imm(asm.R0, multicastBit, "pass"))
	}

	w.Store(stackRow, group[:])
	w.Add(asm.LoadMapPtr(asm.R1, t.kernel.FD()), asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, stackRow))
	w.Add(asm.FnMapLookupElem.Call(), asm.JEq.Imm(asm.R0, 0, "drop"))

	w.Label("pass")
	w.Add(asm.Mov.Imm(asm.R0, bpf.Continue), asm.Return())
	w.Label("drop")
	w.Add(asm.Mov.Imm(asm.R0, bpf.Discard), asm.Return()) // the port's counter of drops is for forged frames
	return w.Instructions
}
