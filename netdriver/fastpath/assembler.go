package fastpath

import (
	"encoding/binary"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/minictl/minictl/netdriver/bpf"
)

// This file has the building blocks of the BPF programs that add and strip VXLAN headers. A position is a byte offset
// in a VXLAN packet, and also names the place of that byte in the copy on the program's stack.

// The registers that keep their values across calls.
const (
	regPacket = asm.R6 // struct __sk_buff
	regEntry  = asm.R7 // points to the result of a lookup in a BPF map
	regRoute  = asm.R8 // points to the map entry that says how to reach the other host
	regLength = asm.R9
)

// Offsets in struct __sk_buff (linux/bpf.h).
const (
	skbLength      = 0
	skbType        = 4
	skbHasVLAN     = 20
	skbSegmentSize = 176 // 0 unless the packet is yet to be segmented
)

// The programs copy a packet's headers to their stack, and work on them there. These are the positions in a VXLAN packet over IPv4.
const (
	outerEthernet    = 0
	outerType        = 12
	outerIP          = 14 // its version and header length
	outerTOS         = 15
	outerLength      = 16
	outerID          = 18
	outerFragment    = 20
	outerProtocol    = 23
	outerChecksum    = 24
	outerSource      = 26
	outerDestination = 30
	udpSourcePort    = 34
	udpPort          = 36
	udpLength        = 38
	vxlanFlags       = 42
	vxlanVNI         = 46 // the VNI and the inner destination MAC after it form an endpointKey, the key of two maps
	innerEthernet    = 50
	innerSource      = 56
	innerType        = 62
	innerIP          = 64
	innerProtocol    = 73
	innerTCPOffset   = 96 // TCP's data offset, which is the length of its header

	// scratch is the position of temporary data. It is 8-byte aligned on the stack.
	scratch = 102
	// stackBase is the offset of position 0 from the frame pointer. It aligns the words of the outer IP header.
	stackBase = -142
)

const (
	ethernetSize = outerIP - outerEthernet
	ipSize       = udpSourcePort - outerIP
	overhead     = innerEthernet // the size of all outer headers
)

// miss is the label of the exit for packets that a program leaves unchanged.
const miss = "miss"

// assembler writes a program. Each of its require methods jumps to miss unless the condition holds.
type assembler struct{ code asm.Instructions }

func newAssembler() *assembler {
	return &assembler{code: asm.Instructions{asm.Mov.Reg(regPacket, asm.R1)}}
}

func (a *assembler) add(code ...asm.Instruction) { a.code = append(a.code, code...) }

// finish ends the program, with the verdict for a miss.
func (a *assembler) finish(verdict int32) asm.Instructions {
	return append(a.code, asm.Mov.Imm(asm.R0, verdict).WithSymbol(miss), asm.Return())
}

func load(to asm.Register, position int16, size asm.Size) asm.Instruction {
	return asm.LoadMem(to, asm.RFP, stackBase+position, size)
}

func store(position int16, from asm.Register, size asm.Size) asm.Instruction {
	return asm.StoreMem(asm.RFP, stackBase+position, from, size)
}

func (a *assembler) pointTo(register asm.Register, position int16) {
	a.add(asm.Mov.Reg(register, asm.RFP), asm.Add.Imm(register, stackBase+int32(position)))
}

// requireBytes copies the start of the packet to the positions from start up to end.
func (a *assembler) requireBytes(start, end int16) {
	a.transfer(asm.FnSkbLoadBytes, start, end)
	a.add(asm.JNE.Imm(asm.R0, 0, miss))
}

// writeBytes is the reverse of requireBytes. A failure drops the packet, which has already been resized.
func (a *assembler) writeBytes(start, end int16) {
	a.transfer(asm.FnSkbStoreBytes, start, end)
	a.add(asm.JEq.Imm(asm.R0, 0, "written"), asm.Mov.Imm(asm.R0, bpf.Discard), asm.Return())
	// This instruction only carries the label.
	a.add(asm.Mov.Imm(asm.R0, 0).WithSymbol("written"))
}

// transfer calls a BPF helper that copies between the start of the packet and the stack.
func (a *assembler) transfer(helper asm.BuiltinFunc, start, end int16) {
	a.pointTo(asm.R3, start)
	a.add(asm.Mov.Reg(asm.R1, regPacket), asm.Mov.Imm(asm.R2, 0), asm.Mov.Imm(asm.R4, int32(end-start)), asm.Mov.Imm(asm.R5, 0), helper.Call())
}

func (a *assembler) requireEqual(position int16, want ...byte) {
	for i, b := range want {
		a.add(load(asm.R0, position+int16(i), asm.Byte), asm.JNE.Imm(asm.R0, int32(b), miss))
	}
}

// requireZero tests a field of struct __sk_buff.
func (a *assembler) requireZero(field int16) {
	a.add(asm.LoadMem(asm.R0, regPacket, field, asm.Word), asm.JNE.Imm(asm.R0, 0, miss))
}

// requireEntry points a register to a table's value for the key at a position.
func (a *assembler) requireEntry(register asm.Register, table *ebpf.Map, key int16) {
	a.pointTo(asm.R2, key)
	a.add(asm.LoadMapPtr(asm.R1, table.FD()), asm.FnMapLookupElem.Call(), asm.JEq.Imm(asm.R0, 0, miss), asm.Mov.Reg(register, asm.R0))
}

// requireResize adds or removes bytes after the Ethernet header.
func (a *assembler) requireResize(difference int32, flags int64) {
	const afterEthernet = 1 // BPF_ADJ_ROOM_MAC
	a.add(asm.Mov.Reg(asm.R1, regPacket), asm.Mov.Imm(asm.R2, difference), asm.Mov.Imm(asm.R3, afterEthernet), asm.LoadImm(asm.R4, flags, asm.DWord))
	a.add(asm.FnSkbAdjustRoom.Call(), asm.JNE.Imm(asm.R0, 0, miss))
}

// set writes an even number of bytes.
func (a *assembler) set(position int16, value []byte) {
	for pair := range slices.Chunk(value, 2) {
		a.add(asm.StoreImm(asm.RFP, stackBase+position, int64(binary.NativeEndian.Uint16(pair)), asm.Half))
		position += 2
	}
}

// copyFrom writes an even number of bytes from the memory at a register's offset.
func (a *assembler) copyFrom(position int16, register asm.Register, offset, size int16) {
	for i := int16(0); i < size; i += 2 {
		a.add(asm.LoadMem(asm.R0, register, offset+i, asm.Half), store(position+i, asm.R0, asm.Half))
	}
}

// redirect sends the packet to the link whose index is in R1.
func (a *assembler) redirect(helper asm.BuiltinFunc) {
	a.add(asm.Mov.Imm(asm.R2, 0), helper.Call(), asm.Return())
}
