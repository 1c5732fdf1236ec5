package handover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

const (
	docker  = "docker"
	minictl = "minictl"
)

// world is two engines on real directories. Whichever runs appends a row to its volume at every step of a Handover.
type world struct {
	t    *testing.T
	dirs map[string]string
	runs map[string]bool

	restarts bool          // Docker's restart policy is on
	deployed bool          // minictl has the stack
	saved    adoption.Move // the record on disk
	rows     []string      // all that were written

	steps     int
	cutAt     int    // the step at which the power is cut
	failAt    int    // the step that fails
	broken    string // the engine whose port does not answer
	interrupt func() // called when Docker is about to stop
	calls     []string
}

func newWorld(t *testing.T) *world {
	t.Helper()
	// The tests make hundreds of copies, and would mostly wait for a disk to sync them.
	root, err := os.MkdirTemp("/dev/shm", "handover-")
	if err != nil {
		root = t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })

	w := &world{t: t, restarts: true, runs: map[string]bool{docker: true}, dirs: map[string]string{}}
	for _, engine := range []string{docker, minictl} {
		w.dirs[engine] = filepath.Join(root, engine, "_data")
		w.must(os.MkdirAll(w.dirs[engine], 0o755))
	}
	w.write()
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) read(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, "rows"))
	return strings.Fields(string(text))
}

// write has the engine that runs write a row. That engine must be alone, and have all earlier rows.
func (w *world) write() {
	if w.runs[docker] && w.runs[minictl] {
		w.t.Errorf("both engines run after %q", w.calls)
	}
	for engine, runs := range w.runs {
		if !runs {
			continue
		}
		if got := w.read(w.dirs[engine]); !slices.Equal(got, w.rows) {
			w.t.Errorf("%s runs on %d of %d rows after %q", engine, len(got), len(w.rows), w.calls)
		}
		w.rows = append(w.rows, fmt.Sprint(len(w.rows)))
		w.must(os.WriteFile(filepath.Join(w.dirs[engine], "rows"), []byte(strings.Join(w.rows, "\n")), 0o644))
	}
}

// step applies an effect. The power may be cut before it or after it, and it may fail instead.
func (w *world) step(name string, effect func()) error {
	w.calls = append(w.calls, name)
	for _, half := range []func(){effect, func() {}} {
		w.write()
		w.steps++
		if w.steps == w.cutAt {
			w.runs = map[string]bool{docker: w.restarts, minictl: w.deployed} // as after the next boot
			runtime.Goexit()
		}
		if w.steps == w.failAt {
			return errors.New(name + " has failed")
		}
		half()
	}
	return nil
}

func (w *world) DisableRestarts(context.Context, *adoption.Move) error {
	return w.step("disable", func() { w.restarts = false })
}

func (w *world) Stop(context.Context, *adoption.Move) error {
	if w.interrupt != nil {
		w.interrupt()
	}
	return w.step("stop", func() { w.runs[docker] = false })
}

func (w *world) CheckStopped(context.Context, *adoption.Move) error {
	if w.runs[docker] {
		return errors.New("it runs")
	}
	return w.step("check", func() {})
}

func (w *world) Start(context.Context, *adoption.Move) error {
	return w.step("start", func() { w.restarts, w.runs[docker] = true, true })
}

func (w *world) Prepare(_ context.Context, move *adoption.Move) error {
	return w.step("prepare", func() { move.Volumes[0].Dir = w.dirs[minictl] })
}

func (w *world) Deploy(ctx context.Context) error {
	return errors.Join(ctx.Err(), w.step("deploy", func() { w.deployed, w.runs[minictl] = true, true }))
}

func (w *world) Remove(context.Context, *adoption.Move) error {
	return w.step("remove", func() { w.deployed, w.runs[minictl] = false, false })
}

func (w *world) Passing(_ context.Context, checks []adoption.Check) []adoption.Check { return checks }

func (w *world) Await(context.Context, []adoption.Check) error {
	if w.runs[w.broken] {
		return errors.New("no answer")
	}
	return w.step("await", func() {})
}

func (w *world) save(move adoption.Move) error {
	move.Volumes = slices.Clone(move.Volumes)
	if w.steps+2 == w.failAt { // a record that reports a failure has not been written
		w.failAt--
	}
	return w.step("save "+string(move.State), func() { w.saved = move })
}

// run does what one command does with the recorded move. A cut of the power ends it with errCut.
func (w *world) run(ctx context.Context, undo bool) error {
	handover := func(move adoption.Move) *Handover {
		move.Volumes = slices.Clone(move.Volumes)
		return &Handover{Move: &move, Docker: w, Cluster: w, Prober: w, Save: w.save, Scratch: filepath.Dir(w.dirs[minictl]), Out: io.Discard}
	}

	err := errCut
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err = func() error {
			switch state := w.saved.State; {
			case undo && (state == "" || state == adoption.Returned), !undo && state == adoption.Adopted:
				return nil
			case undo:
				return handover(w.saved).Undo(ctx)
			case state == adoption.Deploying:
				return handover(w.saved).Adopt(ctx)
			case state.NeedsDockerStarted():
				if err := handover(w.saved).Undo(ctx); err != nil {
					return err
				}
			}
			volumes := []adoption.Volume{{Name: "data", DockerDir: w.dirs[docker]}}
			return handover(adoption.Move{Projects: []string{"shop"}, Volumes: volumes}).Adopt(ctx)
		}()
	}()
	<-ended
	return err
}

var errCut = errors.New("the power was cut")

// wantServing checks that only one engine runs, and would after a reboot.
func (w *world) wantServing(engine string) {
	w.t.Helper()
	w.write()
	isDocker := engine == docker
	if !w.runs[engine] || w.restarts != isDocker || w.deployed == isDocker {
		w.t.Errorf("after %q: running %v, restart policy %t, stack %t; want only %s", w.calls, w.runs, w.restarts, w.deployed, engine)
	}
}

// TestPowerCutAtEveryStep interrupts a move, a failing move and an undo, and then types either command.
func TestPowerCutAtEveryStep(t *testing.T) {
	for _, first := range []string{"move", "failing move", "undo"} {
		for thenUndo, want := range map[bool]string{false: minictl, true: docker} {
			t.Run(first+", then to "+want, func(t *testing.T) {
				t.Parallel()
				for cut := 1; ; cut++ {
					w := newWorld(t)
					if first == "undo" {
						w.must(w.run(t.Context(), false))
					}
					if first == "failing move" {
						w.broken = minictl
					}
					w.cutAt = w.steps + cut
					if err := w.run(t.Context(), first == "undo"); !errors.Is(err, errCut) {
						t.Logf("%d cuts", cut-1)
						return
					}

					w.broken = ""
					w.must(w.run(t.Context(), thenUndo))
					w.wantServing(want)
				}
			})
		}
	}
}

func TestDockerServesAfterAFailureAtAnyStep(t *testing.T) {
	for step := 1; ; step++ {
		w := newWorld(t)
		w.failAt = step
		err := w.run(t.Context(), false)
		if err == nil {
			w.wantServing(minictl)
			return
		}
		w.wantServing(docker)
		if !strings.Contains(err.Error(), "\nDocker ") {
			t.Errorf("step %d does not say who serves: %v", step, err)
		}
	}
}

func TestInterruptInThePauseFinishesTheMove(t *testing.T) {
	w := newWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	w.interrupt = cancel
	w.must(w.run(ctx, false))
	w.wantServing(minictl)
}

func TestInterruptBeforeThePauseLeavesDockerAlone(t *testing.T) {
	w := newWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := w.run(ctx, false); !errors.Is(err, context.Canceled) || slices.Contains(w.calls, "disable") {
		t.Errorf("%v after %q", err, w.calls)
	}
	w.wantServing(docker)
}

func TestUndoAfterDockerHasWritten(t *testing.T) {
	for name, hasMinictlWritten := range map[string]bool{"both have": true, "only Docker has": false} {
		w := newWorld(t)
		w.must(w.run(t.Context(), false))
		w.runs[minictl] = false
		w.must(os.WriteFile(filepath.Join(w.dirs[docker], "rows"), []byte("own"), 0o644))
		if !hasMinictlWritten {
			w.saved.Volumes[0].Fingerprint = Fingerprint(w.dirs[minictl])
			w.rows = []string{"own"}
		}

		w.must(w.run(t.Context(), true))
		w.wantServing(docker)
		kept := w.saved.Volumes[0].KeepAs
		if isKept := kept != "" && slices.Equal(w.read(kept), []string{"own"}); isKept != hasMinictlWritten {
			t.Errorf("%s written: Docker's rows are set aside: %t", name, isKept)
		}
	}
}
