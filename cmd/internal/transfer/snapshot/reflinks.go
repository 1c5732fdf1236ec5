package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/loopfs"
	"github.com/minictl/minictl/runtime/volume"
)

var streamConvert = rpc.Stream[convertOrder]{Name: callPrefix + "reflinks", Callers: rpc.Managers}

// convertOrder tells a host to enable or disable a volume's reflinks. The result names the volume, unless there was nothing to do.
type convertOrder struct {
	Volume      string        `json:"volume"`
	Enable      bool          `json:"enable"`
	GracePeriod time.Duration `json:"grace"` // the longest of the volume's replicas
}

// VolumeReflinks puts a volume into a file system of its own, or back into a directory. Its replicas restart once.
func (c *Coordinator) VolumeReflinks(ctx context.Context, req api.VolumeReflinksRequest, progress api.Progress) error {
	if req.Volume == "" {
		return apierror.Invalid("the name of a volume is needed")
	}
	v, err := c.loadLiveView(ctx, req.Volume, store.ReadFromLeader)
	if err != nil {
		return err
	}
	namedHost, err := c.resolveNode(ctx, v, req.From)
	if err != nil {
		return err
	}
	inst, err := v.findInstance(req.Volume, namedHost.ID)
	if err != nil {
		return err
	}
	if err := c.views.LoadTasks(ctx, &v.View); err != nil {
		return err
	}
	return c.convert(ctx, v, inst, req.Enable, progress)
}

func (c *Coordinator) convert(ctx context.Context, v *view, inst instance, enable bool, progress api.Progress) error {
	verb, outcome := "disable", "disabled"
	if enable {
		verb, outcome = "enable", "enabled"
	}
	subject := inst.Name + " on " + inst.node.Name()
	replicas := xslices.Filter(v.BoundReplicas(inst.node.ID, []string{inst.Name}), v.ShouldRun)

	s := c.newSession(ctx, progress)
	result, err := sendOrder(s, streamConvert, inst.node, convertOrder{
		Volume: inst.Name, Enable: enable, GracePeriod: longestGracePeriod(v.Services, replicas),
	})
	s.close()
	if err != nil {
		return fmt.Errorf("cannot %s reflinks for %s: %w", verb, subject, err)
	}
	if len(result.Volumes) == 0 {
		s.printf("Reflinks are already %s for %s.", outcome, subject)
		return nil
	}

	if err := s.awaitRestart(ctx, v, replicas); err != nil {
		return fmt.Errorf("reflinks are %s for %s, but %w", outcome, subject, err)
	}
	s.printf("Reflinks are %s for %s.", outcome, subject)
	return nil
}

// awaitRestart waits until the replicas have been started again since the view.
func (s *session) awaitRestart(ctx context.Context, v *view, replicas []object.Replica) (err error) {
	for _, r := range s.judgeRestarts(ctx, v, replicas, v.hasChangedSince) {
		if status := cmp.Or(r.failure, r.waiting); status != "" {
			err = cmp.Or(err, apierror.Conflict("%s does not run yet (%s). See:\n  minictl service ps %s", r.Replica, status, r.Service))
		} else {
			s.printf("%s runs again.", r.Replica)
		}
	}
	return err
}

func (h *Host) serveConvert(ctx context.Context, req convertOrder) (io.ReadCloser, error) {
	return h.runOrder(ctx, orderSteps{
		run: func(ctx context.Context, report progressFunc) (message, error) {
			err := h.convert(ctx, req, report)
			switch {
			case errors.Is(err, volumes.ErrNoConversion):
				return message{}, nil
			case errors.Is(err, loopfs.ErrNoMkfs):
				install := cmp.Or(ctrd.InstallCommand("xfsprogs"), "apt-get install xfsprogs")
				return message{}, apierror.Conflict("%v. Run there:\n    %s", loopfs.ErrNoMkfs, install)
			}
			return message{Volumes: []volume.Volume{{Name: req.Volume}}}, err
		},
		cleanup: func() {},
	}), nil
}

func (h *Host) convert(ctx context.Context, req convertOrder, report progressFunc) (err error) {
	conversion, err := h.cfg.Volumes.Arrivals.Convert(state.NewID(), req.Volume, req.Enable)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conversion.Close()) }()

	// The second pass takes what has changed during the first, which shortens the replicas' downtime.
	for _, progress := range []transfer.Progress{{Text: "Copying", Total: conversion.Size}, {Text: "Copying changes"}} {
		if err := h.checkNoStandaloneContainers(ctx, []string{req.Volume}); err != nil {
			return err
		}
		progress.Volume = req.Volume
		if err := conversion.Copy(ctx, reportBytes(progress, report)); err != nil {
			return err
		}
	}

	if err := h.stopReplicas(ctx, conversion.Arrival, transfer.StopTimeout(req.GracePeriod)); err != nil {
		return err
	}
	if err := conversion.Finish(ctx); err != nil {
		return err
	}
	report(transfer.Progress{Volume: req.Volume, Text: "Copied and verified"})
	return nil
}

// reportBytes returns a function that adds to a progress, and reports that at intervals.
func reportBytes(progress transfer.Progress, report progressFunc) func(int) {
	var reportedAt time.Time
	return func(bytes int) {
		progress.Current += int64(bytes)
		if time.Since(reportedAt) >= transfer.ProgressInterval {
			reportedAt = time.Now()
			report(progress)
		}
	}
}
