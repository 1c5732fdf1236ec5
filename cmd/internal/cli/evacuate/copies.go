package evacuate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// This file hands on the copies that the host keeps: dated snapshots, mostly of other hosts' volumes.

func (e *evacuation) handoverRequest() api.CopyHandoverRequest {
	req := api.CopyHandoverRequest{From: e.host, Destinations: map[string]string{}}
	for _, g := range e.groups {
		for _, name := range g.Volumes {
			req.Destinations[name] = g.to
		}
	}
	return req
}

// planHandovers says what would become of the host's copies, and of the schedules that name it.
func (e *evacuation) planHandovers(ctx context.Context) ([]api.CopyHandover, error) {
	plans, planErr := e.cluster.CopyHandoverPlan(ctx, e.handoverRequest())
	if planErr == nil || !e.isUp {
		// The copies on a host that is down are out of reach anyway, and must not hold up the restore of its volumes.
		return plans, nil
	}

	// The failure matters only if there are copies.
	all, err := e.cluster.VolumeCopyStatus(ctx)
	var kept []string
	for _, status := range all {
		if slices.Contains(status.KeptOn, e.host) {
			kept = append(kept, status.Volume)
		}
	}
	if len(kept) == 0 {
		return nil, err
	}
	return []api.CopyHandover{{Volumes: kept, Obstacle: apierror.Sentence(planErr)}}, nil
}

// describeHandovers adds the lines about the copies to the plan.
func (e *evacuation) describeHandovers(add func(action, format string, args ...any)) {
	for _, h := range e.handovers {
		volumes := strings.Join(h.Volumes, ", ")
		switch {
		case h.Obstacle != "":
			add("leave", "the copies of %s: %s", volumes, h.Obstacle)
			continue
		case h.Count > 0:
			add("hand on", "%s of %s to %s", countCopies(h), volumes, h.To)
		case h.EndsNaming:
			add("hand on", "the schedule of %s to %s", volumes, h.To)
		default:
			continue
		}

		if h.IsOwnHost {
			add("", "That is the volume's own host, because there is no other manager.")
		} else if h.Scheduled {
			add("", "Further copies go there too.")
		}
		if h.EndsNaming && h.Stack != "" {
			add("", "Remove \"host: %s\" from the x-copies of %s, or the next deploy names it again.", e.host, h.Stack)
		}
	}
}

func countCopies(h api.CopyHandover) string {
	text := fmt.Sprintf("%d copies", h.Count)
	if h.Count == 1 {
		text = "1 copy"
	}
	if h.Manual > 0 {
		text += fmt.Sprintf(" (%d taken by hand)", h.Manual)
	}
	return text
}

// handOverCopies plans again, because the moves may have taken hours.
func (e *evacuation) handOverCopies(ctx context.Context) {
	plans, err := e.planHandovers(ctx)
	if err == nil && slices.ContainsFunc(plans, func(h api.CopyHandover) bool { return h.Obstacle == "" }) {
		err = e.follow(e.cluster.CopyHandover(ctx, api.CopyHandoverRequest{From: e.host}))
	}
	if err != nil {
		e.addObstacle("its copies", err)
	}
}

// checkCopies records the copies that only the host has as obstacles. It returns the volumes whose further copies still go there.
func (e *evacuation) checkCopies(ctx context.Context) (stillCopied []string) {
	if !e.isUp {
		return nil
	}
	plans, err := e.planHandovers(ctx)
	if err != nil {
		e.addObstacle("its copies", err)
	}

	for _, h := range plans {
		subject := "the copies of " + strings.Join(h.Volumes, ", ")
		switch {
		case h.Obstacle != "":
			e.obstacles = append(e.obstacles, subject+": "+h.Obstacle)
		case h.IsOwnHost && h.Scheduled && e.isManager:
			stillCopied = append(stillCopied, h.Volumes...)
		case h.Count > 0 || h.EndsNaming:
			e.obstacles = append(e.obstacles, subject+": some have arrived meanwhile: repeat the command")
		}
	}
	return stillCopied
}
