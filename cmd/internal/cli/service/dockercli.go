package service

import (
	"net/http"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/config/configfile"
	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/stackfile"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// dockerCLI implements docker's command.Cli on a Console, so that --host, contexts, TLS and credentials work as in
// other commands. The embedded interface is nil: the adapted commands call only the methods below.
type dockerCLI struct {
	command.Cli
	c       *console.Console
	cmd     *cobra.Command   // the one that runs; nil during completion
	copies  []xcopies.Change // what a stack deploy does to the schedules of copies, once its services are there
	watcher *watcher         // set if that command waits for services

	schedules map[string]string   // of a stack's files, by service
	timeouts  map[string]string   // likewise
	excluded  map[string][]string // likewise; see stackfile.Stack.Exclusions
	found     []swarm.Service     // by the command so far
	listed    []string            // the scheduled jobs that the command has listed

	confinements map[string]stackfile.Confinement // of a stack's files, by service

	routes routed
	// portAddresses returns what the flags or a stack's files say of a service's ports. It is nil for a command that has neither.
	portAddresses func(service string) stackfile.PortAddresses
	newPorts      []api.HostPort // that the command has published
}

// Client returns the daemon's client. On error it returns a client whose requests fail, which only completion can
// reach.
func (s *dockerCLI) Client() client.APIClient {
	if s.watcher != nil {
		return s.watcher
	}

	cl, err := s.c.Client()
	if err == nil {
		return serviceClient{scheduleClient{routeClient{portClient{newPortClient{cl, s}, s}, s}, s}, s.cmd, s.c}
	}
	broken, err := client.New(client.WithHTTPClient(&http.Client{Transport: failing{err}}))
	if err != nil {
		panic(err) // the options are always valid
	}
	return broken
}

// failing is an http.RoundTripper that always fails.
type failing struct{ error }

// RoundTrip returns the error.
func (f failing) RoundTrip(*http.Request) (*http.Response, error) { return nil, f.error }

// In is the standard input.
func (s *dockerCLI) In() *streams.In { return s.c.In }

// Out is the standard output.
func (s *dockerCLI) Out() *streams.Out { return s.c.Out }

// Err is the standard error.
func (s *dockerCLI) Err() *streams.Out { return s.c.Err }

// ConfigFile returns docker's configuration. It checks for missing credential helpers only if credentials are needed.
func (s *dockerCLI) ConfigFile() *configfile.ConfigFile {
	if s.cmd != nil && s.cmd.Flags().Changed("with-registry-auth") {
		return s.c.Usable()
	}
	return s.c.Config()
}
