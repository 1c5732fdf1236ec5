//go:debug containermaxprocs=0
//go:debug updatemaxprocs=0

// Command minictl-init is pid 1 of containers created with --init. minictl embeds it and bind-mounts it into them. It
// is separate from the shim, which needs ten times the memory.
package main

// The go:debug settings keep the runtime from reading the mount table for its CPU quota, and from polling that quota.

import (
	"os"

	"github.com/minictl/minictl/runtime/reaper"
)

func main() { os.Exit(reaper.Main(os.Args[1:])) }
