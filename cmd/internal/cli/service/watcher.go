package service

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/cmd/internal/cli/servicewatch"
)

// reportInterval is how often a waiting command fetches the verdicts on its services.
const reportInterval = time.Second

// watcher wraps the API client of a docker command that waits for services to converge. It fetches the daemon's verdicts on
// the services, and prints why replicas fail or wait. Docker's progress display follows a failed task's successor, and so
// never shows the reason.
//
// The watcher only prints. As with Swarm, docker's command decides when to return and with which exit code, so it keeps
// waiting through a crash loop.
//
// Every service that the command creates or updates is watched, since a stack's first service may wait for its last.
type watcher struct {
	client.APIClient
	cluster *clusterapi.Client
	out     io.Writer
	// isTerminal is set if the progress display moves the cursor, and would overwrite a report. The reasons then appear in the
	// display's rows, and the reports follow at the end.
	isTerminal bool

	mu          sync.Mutex
	poller      *servicewatch.Poller
	names       map[string]string // of the watched services, by the ID or name under which the daemon is asked
	waitReasons map[string]string // from the previous report, by task ID
	printed     map[notice]bool
	lastReport  time.Time
}

// notice is a text about a service. It is printed once, however many replicas share it and however often they are retried.
type notice struct{ service, text string }

func newWatcher(cl client.APIClient, out io.Writer, isTerminal bool) *watcher {
	cluster := clusterapi.NewPoller(cl)
	return &watcher{
		APIClient:   cl,
		cluster:     cluster,
		out:         out,
		isTerminal:  isTerminal,
		poller:      servicewatch.NewPoller(cluster),
		names:       map[string]string{},
		waitReasons: map[string]string{},
		printed:     map[notice]bool{},
	}
}

// ServiceCreate creates a service and watches it.
func (w *watcher) ServiceCreate(ctx context.Context, options client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	result, err := w.APIClient.ServiceCreate(ctx, options)
	if err == nil {
		w.watch(result.ID, options.Spec.Name)
	}
	return result, err
}

// ServiceUpdate updates a service and watches it.
func (w *watcher) ServiceUpdate(ctx context.Context, id string, options client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	listCtx, cancel := context.WithTimeout(ctx, failure.Timeout)
	defer cancel()
	_ = w.ignorePastFailures(listCtx, id) // the update reports what is wrong with the daemon

	result, err := w.APIClient.ServiceUpdate(ctx, id, options)
	if err == nil {
		w.watch(id, options.Spec.Name)
	}
	return result, err
}

// ignorePastFailures keeps the exits that some services have already had out of all reports. Without any, it does so for all.
func (w *watcher) ignorePastFailures(ctx context.Context, services ...string) error {
	earlier, err := await.Source(w.cluster.Verdicts).CountExits(ctx, services...)
	if err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.poller.IgnoreFailures(earlier)
	return nil
}

func (w *watcher) watch(id, name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.names[id] = cmp.Or(name, id)
}

func (w *watcher) watchedIDs() []string { return slices.Sorted(maps.Keys(w.names)) }

// TaskList answers the progress display. The display polls it for as long as the command waits, which drives the reports.
func (w *watcher) TaskList(ctx context.Context, options client.TaskListOptions) (client.TaskListResult, error) {
	if !w.isTerminal {
		w.reportProgress(ctx, false)
	}

	result, err := w.APIClient.TaskList(ctx, options)
	if w.isTerminal {
		w.explainRestarts(ctx, result.Items)
	}
	return result, err
}

// reportProgress prints the new reasons if reportInterval has passed. With flush, it prints all of them at once.
func (w *watcher) reportProgress(ctx context.Context, flush bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if flush || time.Since(w.lastReport) >= reportInterval {
		w.report(ctx, flush)
	}
}

// finish prints the remaining reasons when the command ends, also if the user has interrupted it.
func (w *watcher) finish(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()

	verdicts := w.report(context.WithoutCancel(ctx), true)
	for _, id := range w.watchedIDs() {
		// The progress display misses a rollback between two of its requests. Without a failed task, the user has asked for it.
		v := verdicts[id]
		if v.UpdateState == swarm.UpdateStateRollbackCompleted && v.FailedTask != nil {
			fmt.Fprintf(w.out, "The update of %s was rolled back.\n", w.names[id])
		}
	}
}

// report fetches the verdicts, prints their new reasons, and returns them. w.mu must be held.
func (w *watcher) report(ctx context.Context, flush bool) map[string]api.Verdict {
	pollCtx, cancel := context.WithTimeout(ctx, failure.Timeout)
	defer cancel()
	verdicts, _ := w.poll(pollCtx) // the command itself reports a daemon that does not answer

	for _, id := range w.watchedIDs() {
		w.printFailures(ctx, id, verdicts[id])
		for _, task := range verdicts[id].Waiting {
			// A short wait is not worth a line, so a reason has to appear in two reports.
			reason := task.Status.Err
			seenBefore := w.waitReasons[task.ID] == reason
			w.waitReasons[task.ID] = reason
			if flush || seenBefore {
				w.printOnce(id, fmt.Sprintf("A replica of %s waits: %s", w.names[id], reason))
			}
		}
	}
	w.lastReport = time.Now()
	return verdicts
}

// poll fetches the verdicts on all watched services. Each failed task is delivered only once, so the caller must pass the
// verdicts to printFailures. w.mu must be held.
func (w *watcher) poll(ctx context.Context) (map[string]api.Verdict, error) {
	var services []api.WatchedService
	for _, id := range w.watchedIDs() {
		services = append(services, api.WatchedService{Service: id})
	}
	return w.poller.Poll(ctx, services)
}

// printFailures prints a verdict's newly failed tasks with their logs, one task for each distinct error. w.mu must be held.
func (w *watcher) printFailures(ctx context.Context, id string, v api.Verdict) {
	for _, task := range v.NewFailures {
		key := notice{service: id, text: task.Status.Err}
		if !w.printed[key] {
			w.printed[key] = true
			failure.Report(ctx, w, w.out, w.names[id], task)
		}
	}
}

// printOnce prints a line about a service, unless the line has been printed before. w.mu must be held.
func (w *watcher) printOnce(id, line string) {
	key := notice{service: id, text: line}
	if !w.printed[key] {
		w.printed[key] = true
		fmt.Fprintln(w.out, line)
	}
}

// explainRestarts gives each task that waits for its restart the error of its predecessor, for the progress display to show.
// The tasks belong to one service.
func (w *watcher) explainRestarts(ctx context.Context, tasks []swarm.Task) {
	awaitsStart := func(task swarm.Task) bool { return task.DesiredState == swarm.TaskStateReady }
	first := slices.IndexFunc(tasks, awaitsStart)
	if first < 0 {
		return
	}

	// If this request fails, as it does on Docker's daemon, the reports at the end have to do.
	rollouts, _ := w.cluster.Rollouts(ctx, client.Filters{}.Add("id", tasks[first].ServiceID))
	for _, rollout := range rollouts {
		for i, task := range tasks {
			if reason := rollout.Restarts[task.ID]; reason != "" && awaitsStart(task) {
				tasks[i].Status.Err = reason
			}
		}
	}
}
