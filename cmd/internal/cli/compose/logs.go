package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

type logsOptions struct {
	follow, noColor, noPrefix, timestamps bool
	since, until, tail                    string
	index, release                        int
}

func (g *global) newLogsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "logs [OPTIONS] [SERVICE...]",
		Short:   "Show the output of the replicas on all hosts",
		Example: "  minictl compose logs -f --tail 20\n  minictl compose logs --since 10m web worker\n  minictl compose logs --release 7",
	}

	o := addLogsFlags(cmd)
	return g.verb(cmd, func(ctx context.Context, p *project, names []string) error { return p.logs(ctx, names, *o) })
}

func addLogsFlags(cmd *cobra.Command) *logsOptions {
	o, fs := &logsOptions{}, cmd.Flags()
	fs.BoolVarP(&o.follow, "follow", "f", false, "Follow log output, including replicas that start later")
	fs.IntVar(&o.index, "index", 0, "Show only the replica with this number")
	fs.StringVar(&o.since, "since", "", `Show logs since timestamp (e.g. "2013-01-02T13:23:37Z") or relative (e.g. "42m" for 42 minutes)`)
	fs.StringVar(&o.until, "until", "", `Show logs before a timestamp (e.g. "2013-01-02T13:23:37Z") or relative (e.g. "42m" for 42 minutes)`)
	fs.StringVarP(&o.tail, "tail", "n", "all", "Number of lines to show from the end of each replica's log")
	fs.IntVar(&o.release, "release", 0, "Show only the logs of this release, even a failed one (see minictl stack history)")
	o.addLayoutFlags(fs, "t")
	return o
}

// addLayoutFlags adds the flags that up has too. There, -t means something else.
func (o *logsOptions) addLayoutFlags(fs *pflag.FlagSet, timestampsShorthand string) {
	fs.BoolVar(&o.noColor, "no-color", false, "Produce monochrome output")
	fs.BoolVar(&o.noPrefix, "no-log-prefix", false, "Don't print the replica's name before each line")
	fs.BoolVarP(&o.timestamps, "timestamps", timestampsShorthand, false, "Show timestamps")
}

func (p *project) logs(ctx context.Context, names []string, o logsOptions) error {
	reader, err := p.newLogReader(ctx, names, o)
	if err != nil {
		return err
	}
	if len(p.services) == 0 && len(names) == 0 {
		p.noteIfNotDeployed()
		return nil
	}

	hasEnd := !reader.until.IsZero()
	if !o.follow || hasEnd && time.Until(reader.until) <= 0 {
		err := reader.read(ctx, reader.request, logPosition{})
		return errors.Join(err, reader.flush())
	}

	return reader.followDuring(ctx, func(ctx context.Context) error {
		following := ctx
		if hasEnd {
			var cancel context.CancelFunc
			following, cancel = context.WithDeadline(ctx, reader.until)
			defer cancel()
		}
		// A service that is stopped or scaled to 0 is followed on, since it is meant to start again.
		err := p.awaitExit(following, names, func(s service) bool { return s.hasEnded() && !s.isStopped() && s.Wanted > 0 })
		if following.Err() != nil {
			return ctx.Err()
		}
		return err
	})
}

// logsRequest returns what to ask the daemon for, and the time of --until.
func (p *project) logsRequest(ctx context.Context, names []string, o logsOptions) (req api.StackLogsOptions, until time.Time, err error) {
	req.Stack, req.Tail = p.name, o.tail
	if n, err := strconv.Atoi(o.tail); err != nil && o.tail != "all" {
		return req, until, fmt.Errorf("invalid --tail %q: use a number, or all", o.tail)
	} else if n < 0 {
		req.Tail = "all"
	}

	since, err := console.ParseTime("--since", o.since, time.Now())
	if err == nil {
		until, err = console.ParseTime("--until", o.until, time.Now())
	}
	if err != nil {
		return req, until, err
	}
	req.Since, req.Until = formatTime(since), formatTime(until)

	if o.release != 0 {
		req.Release = &o.release
		if err := p.checkRelease(ctx, o); err != nil {
			return req, until, err
		}
	}
	for _, name := range names {
		fullName, err := p.loggedService(ctx, name, o)
		if err != nil {
			return req, until, err
		}
		req.Services = append(req.Services, fullName)
	}

	switch {
	case o.index == 0:
		return req, until, nil
	case len(names) != 1:
		return req, until, errors.New("--index needs exactly one service")
	}

	replicas, err := p.replicasAt(ctx, names[0], o.index)
	if err == nil {
		req.Slot = &replicas[0].task.Slot
		if replicas[0].service.isGlobal() {
			req.Node = replicas[0].host.id
		}
	}
	return req, until, err
}

// checkRelease validates --release.
func (p *project) checkRelease(ctx context.Context, o logsOptions) error {
	if o.follow {
		return errors.New("--release cannot be combined with --follow")
	}
	stack, err := p.cluster.Stack(ctx, p.name)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(stack.Releases, func(r api.Release) bool { return r.Number == o.release }) {
		return fmt.Errorf("%s has no release %d. To list its releases:\n  minictl stack history %[1]s", p.name, o.release)
	}
	return nil
}

// loggedService returns the full name of a service that may have logs. A deploy or its rollback may have removed it.
func (p *project) loggedService(ctx context.Context, name string, o logsOptions) (string, error) {
	s, notDeployed := p.service(name)
	if notDeployed == nil {
		return s.Service.Spec.Name, nil
	}

	fullName := p.name + "_" + strings.TrimPrefix(name, p.name+"_")
	if o.release != 0 || p.mayLack(name) {
		return fullName, nil
	}
	stack, err := p.cluster.Stack(ctx, p.name)
	hasBegun := func(step api.ServiceProgress) bool { return step.Service == fullName && step.Begun }
	if err == nil && stack.Rollout != nil && slices.ContainsFunc(stack.Rollout.Services, hasBegun) {
		return fullName, nil
	}
	return "", notDeployed
}

// serviceOfLine returns the service that has written a line. A deploy may have created it since the command began.
func (p *project) serviceOfLine(ctx context.Context, line api.LogLine) service {
	wrote := func(s service) bool { return s.Service.Spec.Name == line.Service }
	if !slices.ContainsFunc(p.services, wrote) {
		known := p.services
		_ = p.refresh(ctx) // else its name has to do

		removed := service{name: strings.TrimPrefix(line.Service, p.name+"_")}
		removed.Service.Spec.Name = line.Service
		p.services = slices.Concat(p.services, known, []service{removed})
	}
	return p.services[slices.IndexFunc(p.services, wrote)]
}

// detaches reports whether the files say attach: false of a service.
func (p *project) detaches(s service) bool {
	if p.model == nil {
		return false
	}
	attach := p.model.Model().Services[s.name].Attach
	return attach != nil && !*attach
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}
