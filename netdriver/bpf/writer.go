package bpf

import (
	"encoding/binary"
	"fmt"

	"github.com/cilium/ebpf/asm"
)

// Writer assembles a program that examines bytes on its stack. The zero value is an empty program.
type Writer struct {
	Instructions asm.Instructions

	pendingLabel string // for the next instruction
	labelCount   int
}

// Add appends instructions.
func (w *Writer) Add(list ...asm.Instruction) {
	if w.pendingLabel != "" {
		list[0] = list[0].WithSymbol(w.pendingLabel)
		w.pendingLabel = ""
	}
	w.Instructions = append(w.Instructions, list...)
}

// Label names the next instruction.
func (w *Writer) Label(name string) {
	if w.pendingLabel != "" { // an instruction can have only one label
		w.Add(asm.Ja.Label(name))
	}
	w.pendingLabel = name
}

// NewLabel returns a name that the program has not used yet.
func (w *Writer) NewLabel() string {
	w.labelCount++
	return fmt.Sprintf("label %d", w.labelCount)
}

// JumpUnlessEqual jumps to a label if the bytes at a stack offset differ from want, whose length must be even. It overwrites R0.
func (w *Writer) JumpUnlessEqual(at int16, want []byte, label string) {
	for len(want) > 0 {
		size, value := nextWord(at, want)
		w.Add(asm.LoadMem(asm.R0, asm.RFP, at, size), asm.JNE.Imm32(asm.R0, value, label))
		at += int16(size.Sizeof())
		want = want[size.Sizeof():]
	}
}

// JumpIfEqual is the opposite of JumpUnlessEqual.
func (w *Writer) JumpIfEqual(at int16, want []byte, label string) {
	differs := w.NewLabel()
	w.JumpUnlessEqual(at, want, differs)
	w.Add(asm.Ja.Label(label))
	w.Label(differs)
}

// Store writes an even number of bytes at a stack offset.
func (w *Writer) Store(at int16, data []byte) {
	for len(data) > 0 {
		size, value := nextWord(at, data)
		w.Add(asm.StoreImm(asm.RFP, at, int64(value), size))
		at += int16(size.Sizeof())
		data = data[size.Sizeof():]
	}
}

// nextWord returns the first four bytes of data, or two if the stack offset is not aligned for four.
func nextWord(at int16, data []byte) (asm.Size, int32) {
	if len(data) >= 4 && at%4 == 0 {
		return asm.Word, int32(binary.NativeEndian.Uint32(data))
	}
	return asm.Half, int32(binary.NativeEndian.Uint16(data))
}
