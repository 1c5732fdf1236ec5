// Package handover carries out a move of projects from Docker to minictl, and its undoing.
//
// Each step is recorded before it begins, and can be repeated. The record says which engine's volumes have the current data, and only
// that engine is ever started. It changes sides only while both engines are stopped and the data has been copied.
package handover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/runtime/volume"
)

// Docker is the engine that the projects come from.
type Docker interface {
	// DisableRestarts durably keeps Docker from starting the containers by itself.
	DisableRestarts(context.Context, *adoption.Move) error
	Stop(context.Context, *adoption.Move) error
	// CheckStopped returns an error if anything in Docker can write to the projects' data.
	CheckStopped(context.Context, *adoption.Move) error
	// Start undoes DisableRestarts and Stop.
	Start(context.Context, *adoption.Move) error
}

// Cluster is minictl.
type Cluster interface {
	// Prepare creates the images, networks and volumes that are missing, and sets each volume's Dir.
	Prepare(context.Context, *adoption.Move) error
	// Deploy returns once all releases have succeeded, or one has failed.
	Deploy(context.Context) error
	// Remove removes the stacks, and returns once nothing in minictl can write to their data.
	Remove(context.Context, *adoption.Move) error
}

// Prober tries ports and sites.
type Prober interface {
	Passing(context.Context, []adoption.Check) []adoption.Check
	Await(context.Context, []adoption.Check) error
}

// Handover is the work on one move.
type Handover struct {
	Move    *adoption.Move
	Docker  Docker
	Cluster Cluster
	Prober  Prober
	// Save durably records the move.
	Save func(adoption.Move) error
	// Scratch is a directory for temporary files.
	Scratch string
	// Boot is the kernel's boot ID.
	Boot string
	Out  io.Writer
}

// Adopt moves the projects to minictl, or goes on with a move in the state Deploying. If that fails, Docker serves again.
func (h *Handover) Adopt(ctx context.Context) error {
	if h.Move.State == adoption.Deploying {
		if err := h.Cluster.Prepare(ctx, h.Move); err != nil {
			return err
		}
		return h.finishOrGoBack(ctx, h.deploy)
	}

	copies := &copies{scratch: h.Scratch}
	defer copies.close()
	if err := h.copyAhead(ctx, copies); err != nil {
		return fmt.Errorf("%w\nDocker has kept serving %s", err, h.names())
	}

	return h.finishOrGoBack(ctx, func(ctx context.Context) error {
		if err := h.stopDocker(ctx, copies); err != nil {
			return err
		}
		return h.deploy(ctx)
	})
}

// copyAhead does all that can be done while Docker serves.
func (h *Handover) copyAhead(ctx context.Context, copies *copies) error {
	if err := h.enter(adoption.Copying); err != nil {
		return err
	}
	if err := h.Cluster.Prepare(ctx, h.Move); err != nil {
		return err
	}

	for _, v := range h.Move.Volumes {
		fmt.Fprintf(h.Out, "Copying volume %s\n", v.Name)
		copies.add(v.Name, v.DockerDir, v.Dir)
	}
	if err := copies.catchUp(ctx); err != nil {
		return err
	}
	h.Move.Checks = h.Prober.Passing(ctx, h.Move.Checks)
	return context.Cause(ctx)
}

// stopDocker stops Docker's containers, and makes minictl's volumes the current ones.
func (h *Handover) stopDocker(ctx context.Context, copies *copies) error {
	if err := h.enter(adoption.Stopping); err != nil {
		return err
	}
	if err := h.Docker.DisableRestarts(ctx, h.Move); err != nil {
		return err
	}
	fmt.Fprintf(h.Out, "Stopping %s in Docker\n", h.names())
	if err := h.Docker.Stop(ctx, h.Move); err != nil {
		return err
	}

	if err := copies.pass(ctx); err != nil {
		return err
	}
	for i, v := range h.Move.Volumes {
		h.Move.Volumes[i].Fingerprint = Fingerprint(v.Dir)
		h.Move.Volumes[i].DockerFingerprint = Fingerprint(v.DockerDir)
	}
	h.Move.Boot = h.Boot

	if err := h.Docker.CheckStopped(ctx, h.Move); err != nil {
		return err
	}
	return h.enter(adoption.Deploying)
}

func (h *Handover) deploy(ctx context.Context) error {
	if err := h.Docker.CheckStopped(ctx, h.Move); err != nil {
		return err
	}
	fmt.Fprintf(h.Out, "Deploying %s\n", h.names())
	if err := h.Cluster.Deploy(ctx); err != nil {
		return err
	}
	if err := h.Prober.Await(ctx, h.Move.Checks); err != nil {
		return err
	}
	return h.enter(adoption.Adopted)
}

// finishOrGoBack runs the steps during which visitors wait, and undoes the move if they fail.
func (h *Handover) finishOrGoBack(ctx context.Context, steps func(context.Context) error) error {
	ctx, release := h.ignoreInterrupt(ctx)
	defer release()

	failure := steps(ctx)
	if failure == nil {
		return nil
	}
	fmt.Fprintln(h.Out, "The move has failed: going back to Docker")
	if err := h.Undo(ctx); err != nil {
		return fmt.Errorf("%w\nGoing back to Docker has failed too: %w", failure, err)
	}
	return fmt.Errorf("%w\nDocker serves %s again, with all data", failure, h.names())
}

// Undo has Docker serve the projects with the current data, whatever state the move is in.
func (h *Handover) Undo(ctx context.Context) error {
	if h.Move.State == adoption.Copying {
		return h.enter(adoption.Returned)
	}

	copies := &copies{scratch: h.Scratch}
	defer copies.close()
	if h.Move.State.MinictlHasData() {
		if err := h.copyBackAhead(ctx, copies); err != nil {
			return h.withAdvice(err)
		}
	}

	ctx, release := h.ignoreInterrupt(ctx)
	defer release()
	if h.Move.State.MinictlHasData() {
		if err := h.stopMinictl(ctx, copies); err != nil {
			return h.withAdvice(err)
		}
	}

	fmt.Fprintf(h.Out, "Starting %s in Docker\n", h.names())
	if err := h.Docker.Start(ctx, h.Move); err != nil {
		return h.withAdvice(err)
	}
	if err := h.enter(adoption.Returned); err != nil {
		return h.withAdvice(err)
	}
	if err := h.Prober.Await(ctx, h.Move.Checks); err != nil {
		return fmt.Errorf("%w\nDocker has the current data, and has started its containers. docker ps -a and docker logs show how they do", err)
	}
	return nil
}

// copyBackAhead does all that can be done while minictl serves.
func (h *Handover) copyBackAhead(ctx context.Context, copies *copies) error {
	// Somebody may have started or replaced Docker's containers. The record must have their restart policies before they lose them.
	if err := h.Save(*h.Move); err != nil {
		return err
	}
	if err := h.Docker.DisableRestarts(ctx, h.Move); err != nil {
		return err
	}
	if err := h.Docker.Stop(ctx, h.Move); err != nil {
		return err
	}
	if err := h.Docker.CheckStopped(ctx, h.Move); err != nil {
		return err
	}

	if err := h.addChangedVolumes(copies); err != nil {
		return err
	}
	if err := copies.catchUp(ctx); err != nil {
		return err
	}
	if h.Move.State == adoption.Adopted {
		h.Move.Checks = h.Prober.Passing(ctx, h.Move.Checks)
	}
	return context.Cause(ctx)
}

// stopMinictl removes the stacks, and makes Docker's volumes the current ones.
func (h *Handover) stopMinictl(ctx context.Context, copies *copies) error {
	if err := h.enter(adoption.Returning); err != nil {
		return err
	}
	fmt.Fprintf(h.Out, "Removing %s from minictl\n", h.names())
	if err := h.Cluster.Remove(ctx, h.Move); err != nil {
		return err
	}

	if err := h.addChangedVolumes(copies); err != nil {
		return err
	}
	if err := errors.Join(copies.pass(ctx), h.Docker.CheckStopped(ctx, h.Move)); err != nil {
		return err
	}
	for i, v := range h.Move.Volumes {
		h.Move.Volumes[i].Fingerprint = Fingerprint(v.Dir)
	}
	return h.enter(adoption.Starting)
}

// addChangedVolumes begins the way back for each volume that has changed in minictl. Docker keeps its own files of the others.
func (h *Handover) addChangedVolumes(copies *copies) error {
	for i := range h.Move.Volumes {
		v := &h.Move.Volumes[i]
		if copies.has(v.Name) || (v.Fingerprint != "" && v.Fingerprint == Fingerprint(v.Dir)) {
			continue
		}

		hasDockerWritten := v.DockerFingerprint != "" && v.DockerFingerprint != Fingerprint(v.DockerDir)
		if hasDockerWritten && v.KeepAs == "" {
			v.KeepAs = v.PathToKeep(time.Now())
		}

		// Docker's files are about to differ from both.
		v.Fingerprint = ""
		v.DockerFingerprint = ""
		if err := h.Save(*h.Move); err != nil {
			return err
		}
		if v.KeepAs != "" {
			if err := setAside(v.DockerDir, v.KeepAs); err != nil {
				return fmt.Errorf("keep Docker's own data of volume %s: %w", v.DockerName, err)
			}
		}
		if v.KeepAs != "" && volume.HasFiles(v.KeepAs) {
			fmt.Fprintf(h.Out, "Docker's own data of volume %s is kept in %s\n", v.Name, v.KeepAs)
		}
		fmt.Fprintf(h.Out, "Copying volume %s back\n", v.Name)
		copies.add(v.Name, v.Dir, v.DockerDir)
	}
	return nil
}

// enter records a new state. After an error the move keeps its state.
func (h *Handover) enter(state adoption.State) error {
	next := *h.Move
	next.State = state
	if err := h.Save(next); err != nil {
		return err
	}
	h.Move.State = state
	return nil
}

// ignoreInterrupt returns a context that outlasts ctx. Neither Ctrl-C nor a lost ssh connection should leave the sites down.
func (h *Handover) ignoreInterrupt(ctx context.Context) (_ context.Context, release func() bool) {
	signal.Ignore(syscall.SIGHUP) // a shell that hangs up sends it twice, and the second would end the process
	release = context.AfterFunc(ctx, func() {
		fmt.Fprintln(h.Out, "Going on, because visitors are waiting. A second Ctrl-C stops at once: then repeat the command")
	})
	return context.WithoutCancel(ctx), release
}

func (h *Handover) withAdvice(err error) error {
	return fmt.Errorf("%w\nNo data is lost. When that is mended, run:\n    minictl adopt --undo %s", err, h.Move.Projects[0])
}

func (h *Handover) names() string { return strings.Join(h.Move.Projects, ", ") }
