package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/advice"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/runtime/wait"
)

const installAdvice = "Install version 0.14 or newer there; from Debian 12 and Ubuntu 24.04 on:\n    apt-get install restic"

var (
	// streamJob has a manager run a job. The stream carries events as JSON, and closing it cancels the job.
	streamJob     = rpc.Stream[request]{Name: "backup/job", Callers: rpc.Managers}
	callIsRunning = rpc.Call[struct{}, bool]{Name: "backup/is-running", Callers: rpc.Managers, Idempotent: true}
	callHasRestic = rpc.Call[struct{}, bool]{Name: "backup/has-restic", Callers: rpc.Managers, Idempotent: true}
)

type jobKind string

const (
	jobOpen    jobKind = "open"
	jobList    jobKind = "list"
	jobSave    jobKind = "save"
	jobRemove  jobKind = "remove"
	jobCheck   jobKind = "check"
	jobPlan    jobKind = "plan"
	jobRestore jobKind = "restore"
)

type request struct {
	Kind      jobKind                  `json:"kind"`
	Setting   setting                  `json:"setting"`
	MayCreate bool                     `json:"mayCreate,omitempty"` // create the repository if it is missing
	Remove    []string                 `json:"remove,omitempty"`
	Subset    string                   `json:"subset,omitempty"`
	Restore   api.BackupRestoreRequest `json:"restore,omitzero"`
}

// event has one of its fields set. The last event has the result.
type event struct {
	Text     string             `json:"text,omitempty"`
	Progress *transfer.Progress `json:"progress,omitempty"`
	Result   *result            `json:"result,omitempty"`
}

type result struct {
	Failure string `json:"failure,omitempty"`
	// TryAnother is set if the job could not start here, but might on another manager, for example if LacksRestic.
	TryAnother  bool `json:"tryAnother,omitempty"`
	LacksRestic bool `json:"lacksRestic,omitempty"`

	Backups []api.Backup          `json:"backups,omitempty"`
	LeftOut []string              `json:"leftOut,omitempty"`
	Files   []string              `json:"files,omitempty"` // see snapshot.Exports
	Damage  string                `json:"damage,omitempty"`
	Plan    api.BackupRestorePlan `json:"plan,omitzero"`
	// Undecided has a sentence for each piece of data that a saved backup lacks, although the user has not excluded it.
	Undecided []string `json:"undecided,omitempty"`

	runner node.Member
}

// runnersFor returns the managers that may run a job, in the order in which to try them. All hosts use the same order,
// so that jobs run on the same manager and share its locks and restic's cache.
func (b *Backups) runnersFor(s setting) []node.Member {
	var first, others []node.Member
	for _, m := range b.cfg.Cluster.Members() {
		switch {
		case !m.Alive() || m.IsWorker() || m.Witness:
		case m.ID == s.Node:
			first = append(first, m)
		case !s.IsDirectory:
			others = append(others, m)
		}
	}
	slices.SortFunc(others, func(a, b node.Member) int { return cmp.Compare(a.Name, b.Name) })
	return append(first, others...)
}

// dispatch runs a job on the first manager that has restic and reaches the repository. A failed job may have a result too.
func (b *Backups) dispatch(ctx context.Context, req request, progress api.Progress) (result, error) {
	var firstErr error
	var lacking []string
	runners := b.runnersFor(req.Setting)
	for i, runner := range runners {
		res, err := b.runOn(ctx, runner, req, progress)
		switch {
		case err != nil:
			return res, apierror.Unavailable("lost contact with %s, which runs restic: %v. Repeat the command", runner.Name, err)
		case res.Failure == "":
			return res, nil
		case res.LacksRestic:
			lacking = append(lacking, runner.Name)
		case res.TryAnother:
			firstErr = cmp.Or(firstErr, apierror.Conflict("%s", res.Failure))
			if i+1 < len(runners) {
				printf(progress, "%s. Trying %s", strings.TrimSuffix(res.Failure, "."), runners[i+1].Name)
			}
		default:
			return res, apierror.Conflict("%s", res.Failure)
		}
	}

	switch {
	case firstErr != nil:
		return result{}, firstErr
	case len(lacking) > 0:
		return result{}, apierror.Conflict("backups need restic, which is missing on %s. %s", strings.Join(lacking, ", "), installAdvice)
	}
	return result{}, apierror.Unavailable("the repository %s is a directory of %s, which is down or no longer a manager. "+
		"If another manager has it too, run there:\n    minictl backup init %s --password-file FILE",
		req.Setting.Location, req.Setting.Host, shellword.Quote(req.Setting.Location))
}

// runOn runs a job on one manager and relays its progress. The error is a failure to communicate; a failure of the job
// is in result.Failure.
func (b *Backups) runOn(ctx context.Context, runner node.Member, req request, progress api.Progress) (result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		// Cancel the job if the runner goes down. The connections of a hung daemon stay open, so no read would fail.
		for wait.Sleep(ctx, time.Second) {
			if !cluster.StateOf(b.cfg.Cluster.Members(), string(runner.ID)).Alive() {
				cancel()
			}
		}
	}()

	stream, err := streamJob.Open(ctx, b.cfg.Peers, runner.ID, req)
	if err != nil {
		return result{}, err
	}
	defer stream.Close()

	events := json.NewDecoder(stream)
	for {
		var e event
		if err := events.Decode(&e); err != nil {
			return result{}, err
		}
		switch {
		case e.Result != nil:
			e.Result.runner = runner
			e.Result.Failure = advice.OnHost(runner.Name, e.Result.Failure)
			return *e.Result, nil
		case e.Progress != nil:
			e.Progress.Show(progress)
		default:
			progress.Stream(e.Text)
		}
	}
}

// isRunning reports whether a manager is working on the repository. One that does not answer soon counts as idle.
func (b *Backups) isRunning(ctx context.Context, s setting) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	return slices.ContainsFunc(b.runnersFor(s), func(runner node.Member) bool {
		running, err := transfer.Call(ctx, b.cfg.Peers, callIsRunning, string(runner.ID), struct{}{})
		return err == nil && running
	})
}

// Handlers returns the handlers of the calls that managers make to this host.
func (b *Backups) Handlers() rpc.Handlers {
	return rpc.Handlers{
		streamJob.Handle(b.serveJob),
		callIsRunning.Handle(func(context.Context, struct{}) (bool, error) { return b.writing.isHeld() || b.restoring.isHeld(), nil }),
		callHasRestic.Handle(func(ctx context.Context, _ struct{}) (bool, error) { return restic.CheckProgram(ctx) == nil, nil }),
	}
}

func (b *Backups) serveJob(ctx context.Context, req request) (io.ReadCloser, error) {
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		events := eventWriter{w}
		j := &job{Backups: b, request: req, progress: events}
		if err := j.run(ctx); err != nil {
			j.result.Failure = apierror.Sentence(err)
		}
		events.send(event{Result: &j.result})
		return nil
	}), nil
}

// eventWriter is the api.Progress of a job.
type eventWriter struct{ w io.Writer }

// send makes a single write, so several goroutines can send. If that fails, the job's context has ended too.
func (e eventWriter) send(ev event) { _ = json.NewEncoder(e.w).Encode(ev) }

// Stream implements api.Progress.
func (e eventWriter) Stream(text string) { e.send(event{Text: text}) }

// Status implements api.Progress.
func (e eventWriter) Status(text, name string, current, total int64) {
	e.send(event{Progress: &transfer.Progress{Volume: name, Text: text, Current: current, Total: total}})
}
