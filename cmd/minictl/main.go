//go:debug updatemaxprocs=0

// minictl runs containers on a few machines, where they reach each other by name. It is both the CLI and the daemon
// (`minictl daemon`).
package main

// The go:debug setting keeps the runtime from polling its CPU quota every second.

import (
	"context"
	"os"

	"github.com/minictl/minictl/cmd/internal/cli"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

func main() {
	daemon := daemonCommands()
	streams := cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Version: version.String(), Services: serviceCommands}

	os.Exit(cli.Main(context.Background(), os.Args[1:], streams, daemon...))
}
