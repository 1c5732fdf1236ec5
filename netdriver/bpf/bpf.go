// Package bpf loads the drivers' BPF programs and maps. The programs are assembled in Go, so no compiler is needed.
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
)

// Classifier loads a program for tc's hooks.
func Classifier(name string, program asm.Instructions) (*ebpf.Program, error) {
	return load(ebpf.NewProgram, &ebpf.ProgramSpec{Name: name, Type: ebpf.SchedCLS, License: "MIT", Instructions: program})
}

// Map creates a map.
func Map(spec *ebpf.MapSpec) (*ebpf.Map, error) { return load(ebpf.NewMap, spec) }

// raising keeps one load from taking another's raised limit for the original.
var raising sync.Mutex

// load creates an object. Kernels before 5.11 charge it to RLIMIT_MEMLOCK, so after a failure load retries without that limit.
// It puts the limit back, which containers would inherit.
func load[Spec, Object any](create func(Spec) (Object, error), spec Spec) (Object, error) {
	object, err := create(spec)
	if err == nil {
		return object, nil
	}

	raising.Lock()
	defer raising.Unlock()

	var old unix.Rlimit
	if unix.Prlimit(0, unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}, &old) != nil {
		return object, err
	}
	defer func() { _ = unix.Setrlimit(unix.RLIMIT_MEMLOCK, &old) }() // lowering cannot fail

	return create(spec)
}
