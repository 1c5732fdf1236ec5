//go:debug containermaxprocs=0
//go:debug updatemaxprocs=0

// Command minictl-shim is started by containerd, one per container; it is
// embedded in minictl, which unpacks it.
package main

// The go:debug settings keep the runtime from reading the mount table for its CPU quota, and from polling that quota.

import "github.com/minictl/minictl/runtime/shim"

func main() { shim.Main() }
