package fastpath

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/bpf"
)

// The table's key is a MAC. Its value, a row, has two words: the port's index, and 1 for a veth.
const (
	macLen            = 6
	rowIndex, rowVeth = 0, 4
	rowLen            = 8
)

func newTable() (*ebpf.Map, error) {
	return bpf.Map(&ebpf.MapSpec{
		Name: "minictl_fast", Type: ebpf.Hash, KeySize: macLen, ValueSize: rowLen, MaxEntries: Capacity, Flags: unix.BPF_F_NO_PREALLOC,
	})
}

func rowOf(p Port) []byte {
	row := make([]byte, rowLen)
	binary.NativeEndian.PutUint32(row[rowIndex:], uint32(p.Index))
	if p.Veth {
		binary.NativeEndian.PutUint32(row[rowVeth:], 1)
	}
	return row
}

// Offsets in struct __sk_buff (linux/bpf.h).
const skbIndex, skbData, skbDataEnd = 40, 76, 80

// Stack offsets of the frame's two MACs, which are in the order of its header.
const destination, source = -16, -16 + macLen

// assemble returns the classifier. With toPeer, a frame for a veth appears at once at its other end, and not after a pass through
// the processor's backlog.
func assemble(table *ebpf.Map, toPeer bool) asm.Instructions {
	const skb, from, to = asm.R6, asm.R7, asm.R8

	lookUp := func(mac int32) asm.Instructions {
		return asm.Instructions{
			asm.LoadMapPtr(asm.R1, table.FD()), asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, mac),
			asm.FnMapLookupElem.Call(), asm.JEq.Imm(asm.R0, 0, "bridge"),
		}
	}
	redirect := func(helper asm.BuiltinFunc) asm.Instructions {
		return asm.Instructions{asm.Mov.Reg(asm.R1, to), asm.Mov.Imm(asm.R2, 0), helper.Call(), asm.Return()}
	}

	program := slices.Concat(
		asm.Instructions{
			asm.Mov.Reg(skb, asm.R1),
			asm.LoadMem(from, skb, skbIndex, asm.Word),
			asm.LoadMem(asm.R2, skb, skbData, asm.Word), asm.LoadMem(asm.R3, skb, skbDataEnd, asm.Word),
			asm.Mov.Reg(asm.R0, asm.R2), asm.Add.Imm(asm.R0, 2*macLen), asm.JGT.Reg(asm.R0, asm.R3, "bridge"),
		},
		copyToStack(asm.R2, destination, 2*macLen),

		lookUp(source),
		asm.Instructions{asm.LoadMem(asm.R0, asm.R0, rowIndex, asm.Word), asm.JNE.Reg(asm.R0, from, "bridge")},

		lookUp(destination),
		asm.Instructions{asm.LoadMem(to, asm.R0, rowIndex, asm.Word), asm.JEq.Reg(to, from, "bridge")},
	)

	if toPeer {
		program = slices.Concat(program,
			asm.Instructions{
				asm.LoadMem(asm.R0, asm.R0, rowVeth, asm.Word), asm.JEq.Imm(asm.R0, 0, "send"),
				// The frame was not for the link that it came in by, and only since Linux 6.15 does the redirection forget that.
				asm.Mov.Reg(asm.R1, skb), asm.Mov.Imm(asm.R2, unix.PACKET_HOST), asm.FnSkbChangeType.Call(),
			},
			redirect(asm.FnRedirectPeer))
	}

	send := redirect(asm.FnRedirect)
	send[0] = send[0].WithSymbol("send")

	return slices.Concat(program, send, asm.Instructions{asm.Mov.Imm(asm.R0, bpf.Continue).WithSymbol("bridge"), asm.Return()})
}

// copyToStack copies two bytes at a time, which is all the alignment that a frame's header has.
func copyToStack(from asm.Register, to, length int16) (out asm.Instructions) {
	for i := int16(0); i < length; i += 2 {
		out = append(out, asm.LoadMem(asm.R0, from, i, asm.Half), asm.StoreMem(asm.RFP, to+i, asm.R0, asm.Half))
	}
	return out
}

// countsRedirectsToPeers reports whether the kernel counts what bpf_redirect_peer delivers, as it does since Linux 6.7. On older ones,
// a container's statistics would show that it receives nothing.
func countsRedirectsToPeers() bool {
	var u unix.Utsname
	_ = unix.Uname(&u) // fails for a bad address only

	var major, minor int
	_, err := fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &major, &minor)
	return err == nil && (major > 6 || major == 6 && minor >= 7)
}
