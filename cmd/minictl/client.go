//go:build !linux

package main

import (
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/service"
)

// daemonCommands returns none: the daemon runs only on Linux.
func daemonCommands() []*cobra.Command { return nil }

// serviceCommands returns docker's service commands.
func serviceCommands(c *console.Console) []*cobra.Command { return service.Commands(c) }
