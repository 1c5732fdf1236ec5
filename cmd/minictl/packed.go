//go:build linux && packed

//go:debug containermaxprocs=0

package main

// The go:debug setting keeps each short command from reading the mount table for its CPU quota.

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/embedded"
)

// daemonCommands returns placeholders that execute the embedded daemon binary. This is the variant that make builds.
func daemonCommands() []*cobra.Command { return embedded.Commands(os.Args) }

// serviceCommands returns placeholders too: docker's service commands are linked into the daemon binary.
func serviceCommands(*console.Console) []*cobra.Command { return embedded.ServiceCommands(os.Args) }
