// Package bpf loads the drivers' BPF programs. They are assembled in Go, so no compiler is needed.
package bpf

import (
	"sync"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// A classifier's verdicts (linux/pkt_cls.h).
const (
	Continue = -1 // TC_ACT_UNSPEC: on to the next classifier, and then the usual way
	Drop     = 2  // TC_ACT_SHOT
	Discard  = 4  // TC_ACT_STOLEN: like Drop, but not counted
)

// raising keeps one load from taking another's raised limit for the original.
var raising sync.Mutex

// Classifier loads a program for tc's hooks.
func Classifier(name string, instructions asm.Instructions) (*ebpf.Program, error) {
	spec := &ebpf.ProgramSpec{Name: name, Type: ebpf.SchedCLS, License: "MIT", Instructions: instructions}
	return create(func() (*ebpf.Program, error) { return ebpf.NewProgram(spec) })
}

// Map creates a map.
func Map(spec *ebpf.MapSpec) (*ebpf.Map, error) {
	return create(func() (*ebpf.Map, error) { return ebpf.NewMap(spec) })
}

// create makes a program or a map. Kernels before 5.11 charge those to RLIMIT_MEMLOCK, so after a failure it retries without that
// limit. It puts the limit back, which containers would inherit.
func create[T any](try func() (*T, error)) (*T, error) {
	object, err := try()
	if err == nil {
		return object, nil
	}

	raising.Lock()
	defer raising.Unlock()

	var old unix.Rlimit
	if unix.Prlimit(0, unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}, &old) != nil {
		return nil, err
	}
	defer func() { _ = unix.Setrlimit(unix.RLIMIT_MEMLOCK, &old) }() // lowering cannot fail

	return try()
}
