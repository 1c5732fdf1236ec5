package build

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/docker/cli/cli/streams"
	buildkit "github.com/moby/buildkit/client"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/image"
)

// maxConcurrentBuilds keeps a large project from starting dozens of compilers on one host.
const maxConcurrentBuilds = 6

// Rounds divides items into groups whose jobs can run together. A job comes after those that make its bases, and after an earlier
// job with one of its tags. In a cycle, the first job goes first.
func Rounds[T any](items []T, jobOf func(T) *Job) (rounds [][]T) {
	type waitingJob struct {
		item        T
		tags, bases []string
	}
	var waiting []*waitingJob
	for _, item := range items {
		job := jobOf(item)
		waiting = append(waiting, &waitingJob{item: item, tags: fullNames(job.Tags), bases: fullNames(job.bases())})
	}

	for len(waiting) > 0 {
		var round []T
		var later []*waitingJob
		for i, job := range waiting {
			makesBase := func(other *waitingJob) bool { return other != job && overlap(other.tags, job.bases) }
			hasSameTag := func(other *waitingJob) bool { return overlap(other.tags, job.tags) }
			if slices.ContainsFunc(waiting, makesBase) || slices.ContainsFunc(waiting[:i], hasSameTag) {
				later = append(later, job)
			} else {
				round = append(round, job.item)
			}
		}
		if len(round) == 0 {
			round, later = []T{later[0].item}, later[1:]
		}
		rounds, waiting = append(rounds, round), later
	}
	return rounds
}

func fullNames(refs []string) (names []string) {
	for _, ref := range refs {
		if name, err := image.ParseName(ref); err == nil { // the builder says what is wrong
			names = append(names, name.String())
		}
	}
	return names
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
}

// Run is an order to run a job.
type Run struct {
	Job    *Job
	Name   string // marks the job's steps among those of others
	Tags   []string
	Images map[string]string // replaces some of Inputs.Images, each by its NAME:TAG@DIGEST
}

// RunAll runs builds that do not need each other, and shows their steps in one display. The first failure ends all. RunAll then also
// returns the index of the run that has failed.
func RunAll(ctx context.Context, cl *client.Client, c console.Console, runs []Run) (failed int, err error) {
	alone := []int{0}
	if len(runs) != 1 {
		if alone, failed, err = runTogether(ctx, cl, c, runs); err != nil {
			return failed, err
		}
	}

	for _, i := range alone {
		if len(runs) > 1 {
			c.Warn([]string{"a step of " + runs[i].Name + " was killed, probably for lack of memory; building it alone"})
		}
		if err := runs[i].run(ctx, cl, c, nil); err != nil {
			return i, err
		}
	}
	return 0, nil
}

// runTogether returns the runs in which a step was killed. They may succeed with the host's memory to themselves.
func runTogether(ctx context.Context, cl *client.Client, c console.Console, runs []Run) (killed []int, failed int, err error) {
	if len(runs) == 0 {
		return nil, 0, nil
	}
	steps, awaitDisplay, err := runs[0].Job.o.startDisplay(ctx, &c)
	if err != nil {
		return nil, 0, err
	}
	credentials := credentials(&c)
	c.Config() // is read once, before the console is copied

	// Other output would disturb the display, and so follows it.
	texts := make([]struct{ out, err bytes.Buffer }, len(runs))
	errs := make([]error, len(runs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentBuilds)
	for i, run := range runs {
		own := c
		own.Out, own.Err = streams.NewOut(&texts[i].out), streams.NewOut(&texts[i].err)
		g.Go(func() error {
			errs[i] = run.run(ctx, cl, own, &shared{name: run.Name, steps: steps, credentials: credentials})
			if isKilled(errs[i]) {
				return nil
			}
			return errs[i]
		})
	}
	err = g.Wait()
	close(steps)
	awaitDisplay()

	for i := range runs {
		if isKilled(errs[i]) {
			killed = append(killed, i)
			continue
		}
		_, _ = io.Copy(c.Out, &texts[i].out)
		_, _ = io.Copy(c.Err, &texts[i].err)
	}
	if err != nil {
		return nil, slices.Index(errs, err), err
	}
	return killed, 0, nil
}

func isKilled(err error) bool {
	step, isStep := errors.AsType[*image.StepError](err)
	return isStep && step.ExitCode == frontend.ExitKilled
}

// shared is what a build has in common with those that run beside it.
type shared struct {
	name        string
	steps       chan<- *buildkit.SolveStatus // of the display
	credentials func(registry string) (image.Auth, error)
}

// forward is like options.startDisplay, but passes the steps on under the build's name.
func (s *shared) forward() (steps chan *buildkit.SolveStatus, await func() []buildkit.VertexWarning) {
	steps = make(chan *buildkit.SolveStatus)
	var warnings []buildkit.VertexWarning
	var forwarding sync.WaitGroup
	forwarding.Go(func() {
		for status := range steps {
			for _, step := range status.Vertexes {
				step.Name = stepName(s.name, step.Name)
			}
			for _, warning := range status.Warnings {
				warnings = append(warnings, *warning)
			}
			s.steps <- status
		}
	})
	return steps, func() []buildkit.VertexWarning {
		forwarding.Wait()
		return warnings
	}
}

// stepName names a step as docker compose does: "[2/3] RUN make" becomes "[web 2/3] RUN make".
func stepName(build, step string) string {
	if rest, hasBracket := strings.CutPrefix(step, "["); hasBracket {
		return fmt.Sprintf("[%s %s", build, rest)
	}
	return fmt.Sprintf("[%s] %s", build, step)
}
