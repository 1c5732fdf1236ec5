// Package adopt implements minictl adopt, which moves a server's compose projects from Docker's engine to minictl, and back.
//
// The command runs as root on that server, talks to both daemons, and copies between their directories itself. This package gathers the
// facts, prints the plan and acts on minictl. Below it, docker acts on Docker, plan decides, handover has the order of the steps, and
// probe tries ports and sites. Package adoption has the record.
package adopt

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/closingports"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

type options struct {
	projects   []string
	dockerHost string
	timeout    time.Duration

	undo, dryRun, yes bool

	openFirewall     *closingports.Choice
	acceptStaleRules bool
}

var errNotOnServer = errors.New("adopt copies files between two engines of one machine: log in to the server that runs Docker, " +
	"and run it there as root, without --node, -H or a context")

// NewCommand returns minictl adopt.
func NewCommand(c *console.Console) *cobra.Command {
	o := options{openFirewall: &closingports.Choice{}}
	cmd := &cobra.Command{
		Use:   "adopt [OPTIONS] [PROJECT...]",
		Short: "Move this server's compose projects from Docker to minictl, or back",
		Long: `Move compose projects from Docker to minictl, with the images that they run and
with their data. Run it as root on that server. Without names, it takes all
running projects. Projects that share a network or a volume move together.

Images and volumes are copied while Docker serves. Its containers are then
stopped and kept. If the deploy fails, or a port or site no longer answers,
Docker serves again. After an interruption, repeat the command.`,
		Example: `  minictl adopt --dry-run
  minictl adopt shop
  minictl adopt --undo shop`,
		DisableFlagsInUseLine: true,
		ValidArgsFunction:     cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, projects []string) error {
			o.projects = projects
			switch {
			case o.undo && len(projects) == 0:
				return errors.New("--undo needs the name of a project: minictl stack ls lists them")
			case o.timeout < 0:
				return errors.New("--timeout cannot be negative")
			case !c.Local():
				return errNotOnServer
			}
			if err := c.CheckTarget(); err != nil {
				return err
			}
			return run(cmd.Context(), c, o)
		},
	}

	fs := cmd.Flags()
	fs.BoolVar(&o.undo, "undo", false, "Carry the present data back to Docker, and start its containers")
	console.AddDryRunFlag(fs, &o.dryRun)
	fs.BoolVarP(&o.yes, "yes", "y", false, "Do not prompt for confirmation")
	fs.DurationVar(&o.timeout, "timeout", 0, "Time for the services to get ready, and then for their ports to answer (default: as in a deploy, then 1m)")
	fs.StringVar(&o.dockerHost, "docker-host", docker.DefaultHost, "Docker's socket")
	o.openFirewall.AddFlag(fs)
	fs.BoolVar(&o.acceptStaleRules, "accept-stale-rules", false, "Go on although firewall rules that name Docker's bridges or addresses stop matching")
	requester.AddConfirmFlag(cmd)
	return cmd
}
