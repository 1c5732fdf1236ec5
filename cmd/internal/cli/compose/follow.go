package compose

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

// exitPollInterval is how often a command that follows logs asks whether its services have exited. It may do so for days.
const exitPollInterval = 500 * time.Millisecond

// logReader prints the logs of a project's services.
type logReader struct {
	project *project // a copy, because a follower runs beside the command's other work
	names   []string // empty for all services
	request api.StackLogsOptions
	until   time.Time
	out     *printer
	printed *bytes.Buffer // by out. A write for each line would take most of the time
	// isOptional is set if the command's work goes on when the logs break off.
	isOptional bool

	positions map[string]logPosition // by the replicas' prefixes
	sources   map[replicaName]logSource
}

// logPosition is how far a replica's log has been printed.
type logPosition struct {
	time   string // of the latest line. Times have a fixed width, and so compare as text
	lines  int    // how many lines had that time
	exited bool   // the exit code came last
}

func (p *project) newLogReader(ctx context.Context, names []string, o logsOptions) (*logReader, error) {
	request, until, err := p.logsRequest(ctx, names, o)
	if err != nil {
		return nil, err
	}

	printed := new(bytes.Buffer)
	out := newPrinter(printed, o, p.coloured() && !o.noColor)
	for _, s := range p.deployed(names) { // a removed service makes room with its first line
		out.makeRoom(s.prefix(max(s.Wanted, 1), ""))
	}
	return &logReader{
		project: new(*p), names: names, request: request, until: until, out: out, printed: printed,
		positions: map[string]logPosition{}, sources: map[replicaName]logSource{},
	}, nil
}

// read prints the lines of one request, except for those that have been printed at the position from.
func (r *logReader) read(ctx context.Context, request api.StackLogsOptions, from logPosition) error {
	return r.project.cluster.StackLogBatches(ctx, request, func(lines []api.LogLine) (err error) {
		for _, line := range lines {
			switch {
			case line.Missing != "":
				err = r.send()
				r.project.c.Warn([]string{"some logs are missing: " + line.Missing})
			case line.Time == from.time && from.lines > 0:
				from.lines--
			default:
				err = r.print(r.sourceOf(ctx, line), line)
			}
			if err != nil {
				return err
			}
		}
		return r.send()
	})
}

// send writes the lines that have been printed.
func (r *logReader) send() error {
	_, err := r.printed.WriteTo(r.project.c.Out)
	return err
}

// flush writes all that is left, also the lines that have no end.
func (r *logReader) flush() error { return errors.Join(r.out.flush(), r.send()) }

// replicaName is how a line of the logs names its replica.
type replicaName struct {
	service, host string
	slot          int
}

// logSource is how a replica's lines are printed.
type logSource struct {
	prefix   string
	isHidden bool
}

func (r *logReader) newSource(s service, line api.LogLine) logSource {
	return logSource{prefix: s.prefix(line.Slot, line.Host), isHidden: len(r.names) == 0 && r.project.detaches(s)}
}

// sourceOf looks a replica up once, since that takes longer than printing a line.
func (r *logReader) sourceOf(ctx context.Context, line api.LogLine) logSource {
	name := replicaName{line.Service, line.Host, line.Slot}
	source, ok := r.sources[name]
	if !ok {
		source = r.newSource(r.project.serviceOfLine(ctx, line), line)
		r.sources[name] = source
	}
	return source
}

func (r *logReader) print(source logSource, line api.LogLine) error {
	prefix := source.prefix
	position := r.positions[prefix]
	position.exited = line.Exited != nil
	if line.Time > position.time {
		position = logPosition{time: line.Time}
	}
	if line.Time == position.time && line.Exited == nil {
		position.lines++
	}
	r.positions[prefix] = position

	if source.isHidden {
		return nil
	}
	return r.out.print(prefix, line)
}

// followDuring follows the logs until work returns, and then prints the lines that were still on their way. If the logs end
// first, as they do when the project is removed, it cancels work.
func (r *logReader) followDuring(ctx context.Context, work func(context.Context) error) error {
	began := time.Now()
	running, cancel := context.WithCancel(ctx)
	defer cancel()

	var followErr error
	logsEndedFirst := make(chan bool)
	go func() {
		request := r.request
		request.Follow = true
		followErr = r.read(running, request, logPosition{})
		endsWork := running.Err() == nil && !r.isOptional
		if endsWork {
			cancel()
		}
		logsEndedFirst <- endsWork
	}()

	workErr := work(running)
	cancel()
	if <-logsEndedFirst || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), followErr, r.flush())
	}

	if err := errors.Join(r.catchUp(ctx, began), r.flush()); err != nil {
		r.project.c.Warn([]string{"the last lines of the logs may be missing: " + err.Error()})
	}
	return workErr
}

// catchUp prints the rest of each replica's log, and its exit code. began is when the follower started.
func (r *logReader) catchUp(ctx context.Context, began time.Time) error {
	p := r.project
	replicas, err := p.replicas(ctx, p.deployed(r.names))
	if err != nil {
		return err
	}
	slices.SortStableFunc(replicas, func(a, b replica) int { return a.task.Status.Timestamp.Compare(b.task.Status.Timestamp) })

	if r.request.Tail == "0" { // only a follower gets any lines with that
		since, err := p.daemonTime(ctx, began)
		if err != nil {
			return err
		}
		r.request.Since = formatTime(since)
		r.request.Tail = "all"
	}

	for _, one := range replicas {
		isRequested := (r.request.Slot == nil || *r.request.Slot == one.task.Slot) && (r.request.Node == "" || r.request.Node == one.host.id)
		if isRequested {
			err = errors.Join(err, r.catchUpOn(ctx, one))
		}
	}
	return err
}

func (r *logReader) catchUpOn(ctx context.Context, one replica) error {
	request := r.request
	request.Services = []string{one.service.Service.Spec.Name}
	request.Slot = &one.task.Slot
	if one.service.isGlobal() {
		request.Node = one.host.id
	}

	prefix := one.service.prefix(one.task.Slot, one.host.name)
	from := r.positions[prefix]
	if from.time != "" {
		request.Since = from.time
		request.Tail = "all"
	}
	if err := r.read(ctx, request, from); err != nil {
		return err
	}

	if !api.TaskEnded(one.task) || one.id() == "" || r.positions[prefix].exited {
		return nil
	}
	exit := api.LogLine{Slot: one.task.Slot, Host: one.host.name, Exited: new(one.exitCode())}
	return r.print(r.newSource(one.service, exit), exit)
}

// awaitExit returns once haveExited reports true.
func (p *project) awaitExit(ctx context.Context, names []string, isOver func(service) bool) error {
	for wait.Sleep(ctx, exitPollInterval) {
		// The logs go on while the cluster has no leader, so that is no error.
		exited, err := p.haveExited(ctx, names, isOver)
		if exited || err != nil && !errdefs.IsUnavailable(err) {
			return err
		}
	}
	return ctx.Err()
}

// haveExited reports whether isOver holds for the named services or for all, no replica of theirs runs, and no deploy is under way.
func (p *project) haveExited(ctx context.Context, names []string, isOver func(service) bool) (bool, error) {
	// The stack is read first. A rollout that has ended by then has made all its changes to the services.
	stack, err := p.cluster.Stack(ctx, p.name)
	if err != nil || stack.HasActiveRollout() {
		return false, err
	}
	if err := p.refresh(ctx); err != nil {
		return false, err
	}

	services := p.deployed(names)
	if slices.ContainsFunc(services, func(s service) bool { return !isOver(s) }) {
		return false, nil
	}
	replicas, err := p.replicas(ctx, services)
	return err == nil && !slices.ContainsFunc(replicas, replica.runs), err
}

// daemonTime translates a recent time of this machine's clock to the daemon's.
func (p *project) daemonTime(ctx context.Context, t time.Time) (time.Time, error) {
	info, err := p.cl.Info(ctx, client.InfoOptions{})
	if err != nil {
		return time.Time{}, err
	}
	now, err := time.Parse(time.RFC3339Nano, info.Info.SystemTime)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the daemon's time: %w", err)
	}
	return now.Add(-time.Since(t)), nil
}
