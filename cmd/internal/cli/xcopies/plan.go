package xcopies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Status is what a plan needs of the daemon.
type Status interface {
	VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error)
}

// Daemon is what a change needs of it too.
type Daemon interface {
	Status
	VolumeSchedule(ctx context.Context, s api.CopySchedule) error
}

// Change sets a volume's schedule, or ends it.
type Change api.ScheduleChange

// Ends reports whether the volume is no longer copied afterwards.
func (c Change) Ends() bool { return c.Every == 0 }

// String names the schedule, without a verb.
func (c Change) String() string {
	text := "schedule of copies for volume " + c.Volume
	if c.Ends() {
		return text + "; its copies stay"
	}

	text += ": every " + c.Interval()
	if c.Keep != 0 {
		text += fmt.Sprintf(", keep %d", c.Keep)
	}
	if c.MaxPause != api.DefaultMaxPause {
		text += ", max-pause " + c.MaxPause.String()
	}
	if c.To != "" {
		text += ", on " + c.To
	}
	return text
}

// Apply makes the change.
func (c Change) Apply(ctx context.Context, d Daemon) error {
	if err := d.VolumeSchedule(ctx, c.CopySchedule); err != nil {
		return fmt.Errorf("change the schedule of copies for volume %s: %w", c.Volume, err)
	}
	return nil
}

// Plan returns the changes after which a stack has the schedules that it wishes for, and no others.
func Plan(ctx context.Context, d Status, stack string, wishes []Wish, nodes []swarm.Node) ([]Change, error) {
	now, err := d.VolumeCopyStatus(ctx)
	switch lacksCopies := errdefs.IsNotFound(err) || errdefs.IsNotImplemented(err); { // Docker's daemon, or a witness
	case lacksCopies && len(wishes) == 0:
		return nil, nil
	case lacksCopies:
		return nil, errors.New("the daemon cannot copy volumes, as " + Key + " asks: name a minictl manager that is no witness with --host")
	case err != nil:
		return nil, err
	}
	return plan(stack, wishes, now, nodes)
}

func plan(stack string, wishes []Wish, now []api.VolumeCopyStatus, nodes []swarm.Node) (changes []Change, err error) {
	schedules, exists := map[string]*api.CopySchedule{}, map[string]bool{}
	for _, s := range now {
		if s.HasDefaultSchedule() {
			s.Schedule = nil
		}
		schedules[s.Volume], exists[s.Volume] = cmp.Or(schedules[s.Volume], s.Schedule), exists[s.Volume] || s.Host != ""
	}

	settled := map[string]bool{}
	for _, w := range wishes {
		want, was := withDefaults(w.CopySchedule), schedules[w.Volume]
		want.Stack, want.To = stack, hostName(nodes, w.To)

		switch {
		case settled[w.Volume]:
			return nil, fmt.Errorf("volume %s is declared twice with %s: leave one out", w.Volume, Key)
		case want.To == "" && w.To != "":
			return nil, fmt.Errorf("%s.host of volume %s: the cluster has no host %s: see minictl node ls", Key, w.Volume, w.To)
		case was != nil && was.Stack != "" && was.Stack != stack:
			return nil, fmt.Errorf("stack %s has %s for volume %s already: leave it out here. "+
				"Or, if the project was renamed, first run:\n    minictl stack rm %[1]s", was.Stack, Key, w.Volume)
		case was == nil && w.Unused && !exists[w.Volume]: // nothing will create it
		case was == nil || withDefaults(*was) != want:
			changes = append(changes, Change{want, was != nil})
		}
		settled[w.Volume] = true
	}

	for _, s := range now {
		if s.Schedule != nil && s.Schedule.Stack == stack && !settled[s.Volume] {
			changes, settled[s.Volume] = append(changes, Change{api.CopySchedule{Volume: s.Volume, Stack: stack}, true}), true
		}
	}
	return changes, nil
}

// Resulting returns the schedules that a stack has after some changes. The result is not nil.
func Resulting(stack string, now []api.VolumeCopyStatus, changes []Change) []api.CopySchedule {
	byVolume := map[string]api.CopySchedule{}
	for _, s := range now {
		if s.Schedule != nil && s.Schedule.Stack == stack {
			byVolume[s.Volume] = *s.Schedule
		}
	}
	for _, c := range changes {
		byVolume[c.Volume] = c.CopySchedule
		if c.Ends() {
			delete(byVolume, c.Volume)
		}
	}
	return slices.AppendSeq([]api.CopySchedule{}, maps.Values(byVolume))
}

// withDefaults fills in what the daemon would otherwise take from the schedule before.
func withDefaults(s api.CopySchedule) api.CopySchedule {
	s.MaxPause = cmp.Or(s.MaxPause, api.DefaultMaxPause)
	return s
}

// hostName returns the name of the host with a name or ID, or "".
func hostName(nodes []swarm.Node, ref string) string {
	if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ID == ref || n.Description.Hostname == ref }); i >= 0 {
		return nodes[i].Description.Hostname
	}
	return ""
}
