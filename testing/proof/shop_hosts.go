package main

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/proof/history"
)

// The steps in this file take a host out of service.

// activate puts the drained host back to work, if there is one.
func (s *shop) activate(ctx context.Context) {
	if s.drained != nil {
		s.run(ctx, "minictl node update --availability active %s", s.drained.Name())
		s.drained = nil
	}
}

// evacuateLive may leave the host drained during the next steps.
func (s *shop) evacuateLive(ctx context.Context) {
	s.activate(ctx)
	s.evacuate(ctx, pick(s.rng, s.hosts...))
	if s.rng.IntN(2) == 0 {
		s.activate(ctx)
	}
}

// evacuate empties a host that is up. Nothing may be lost if the operator then erases it.
func (s *shop) evacuate(ctx context.Context, h *host) {
	before, began := maps.Clone(s.homes), time.Now()
	s.disturbed(ctx, "minictl node evacuate %s <<<y", h.Name())
	s.drained = h
	s.locateVolumes(ctx)
	for name, home := range before {
		if home == h {
			s.noteSpare(name, h, began)
		}
	}

	s.settle(ctx)
	s.must(s.checkManualCopies(ctx, h))
}

// evacuateBusy evacuates a host on which a job runs. The job must come to its end.
func (s *shop) evacuateBusy(ctx context.Context) {
	s.activate(ctx)
	job := pick(s.rng, shopJobs()...)
	begun := s.programs.jobsBegun.Load()
	s.programs.jobIsBusy.Store(true)

	result := make(chan error, 1)
	go func() {
		_, err := s.shell(ctx, "minictl service trigger "+job, 0)
		result <- err
	}()
	s.insist(ctx, func() error {
		if s.programs.jobsBegun.Load() == begun {
			return fmt.Errorf("%s has not begun", job)
		}
		return nil
	})

	h := s.hostOf(job)
	go s.endJobLate(ctx, h)
	s.evacuate(ctx, h)
	s.must(<-result)
	if runs := s.programs.jobsBegun.Load() - begun; runs != 1 {
		s.tb.Fatalf("%s has begun %d times, so the evacuation has ended a run", job, runs)
	}
}

// endJobLate lets the busy job end a while after its host is drained. An evacuation may also wait before it drains, so that is not
// awaited for long.
func (s *shop) endJobLate(ctx context.Context, h *host) {
	const polls, pollsWhenDrained = 50, 15
	for left := polls; left > 0 && ctx.Err() == nil; left-- {
		if ask[swarm.Node](ctx, h, "/nodes/"+h.Name()).Spec.Availability == swarm.NodeAvailabilityDrain {
			left = min(left, pollsWhenDrained)
		}
		pause(ctx, visitorInterval)
	}
	s.programs.jobIsBusy.Store(false)
}

// retireHost removes a host as the manual says, and puts a new machine in its place.
func (s *shop) retireHost(ctx context.Context) {
	s.activate(ctx)
	h := pick(s.rng, s.hosts...)
	s.evacuate(ctx, h)
	s.programs.workerIsBusy.Store(false)
	s.pasteAdvice(ctx)

	s.disableBackupsOn(ctx, h)
	h.givenUp.Store(true)
	s.must(h.minictl(ctx, "cluster", "leave"))
	s.cutPower(h)
	s.replaceHost(ctx, h)
}

// disableBackupsOn gives up the repository if it is on a host that goes away.
func (s *shop) disableBackupsOn(ctx context.Context, h *host) {
	if s.backupHost == h {
		s.run(ctx, "minictl backup disable --force")
		s.backupHost = nil
	}
}

func (s *shop) replaceHost(ctx context.Context, h *host) {
	for _, spares := range s.spares {
		delete(spares, h)
	}
	s.advice = nil // it may name the old machine
	s.drained = nil

	h.Wipe()
	s.powerOn(h)
	s.join(ctx, h, s.others(h)[0])
	h.givenUp.Store(false)
	s.awaitVoters(ctx)
}

// awaitVoters waits until all hosts vote. Two managers have one voter, so until then the next step's accident could end the quorum.
func (s *shop) awaitVoters(ctx context.Context) {
	type member struct{ Name, Role string }
	s.insist(ctx, func() error {
		for _, h := range s.hosts {
			members := ask[struct{ Nodes []member }](ctx, h, "/cluster/status").Nodes
			if len(members) == 0 || slices.ContainsFunc(members, func(m member) bool { return m.Role != "voter" }) {
				return fmt.Errorf("not all hosts vote, as %s sees it: %v", h.Name(), members)
			}
		}
		return nil
	})
}

// evacuateDead loses a host with a volume. Then a new machine takes its place, or it returns after all.
func (s *shop) evacuateDead(ctx context.Context) {
	s.activate(ctx)
	lost := s.homes[s.someVolume()]
	lost.givenUp.Store(true)
	s.cutPower(lost)
	s.docsIsOff = true
	s.awaitDown(ctx, lost)

	plan := s.run(ctx, "minictl node evacuate --force --empty %s", lost.Name())
	for name, home := range s.homes {
		if home == lost {
			s.acceptLoss(name, plan)
		}
	}
	maps.DeleteFunc(s.manual, func(_ copyName, keeper *host) bool { return keeper == lost })
	s.locateVolumes(ctx)
	s.settle(ctx)
	if strings.Contains(plan, "EMPTY") { // an empty volume exists only once its service has run
		s.startAll(ctx)
		s.trigger(ctx, reportJob)
	}

	if s.rng.IntN(2) == 0 {
		s.run(ctx, "minictl node rm %s", lost.Name())
		s.disableBackupsOn(ctx, lost)
		s.replaceHost(ctx, lost)
		return
	}
	s.bringBack(ctx, lost)

	// No copy connects such data with the new volume. It stays until the operator decides, and would be in the way of a move.
	for _, name := range shopVolumes() {
		if regexp.MustCompile(`EMPTY +` + name).MatchString(plan) {
			s.insist(ctx, func() error { return lost.minictl(ctx, "volume", "rm", "--force", name) })
		}
	}
}

// awaitDown waits until the other hosts have a leader, and show a host as down.
func (s *shop) awaitDown(ctx context.Context, lost *host) {
	s.insist(ctx, func() error {
		for _, h := range s.inUse() {
			if ask[swarm.Node](ctx, h, "/nodes/"+lost.Name()).Status.State != swarm.NodeStateDown {
				return fmt.Errorf("%s does not show %s as down", h.Name(), lost.Name())
			}
		}
		if !slices.ContainsFunc(s.inUse(), func(h *host) bool { return h.leads(ctx) }) {
			return fmt.Errorf("no host leads without %s", lost.Name())
		}
		return nil
	})
}

// acceptLoss notes what an evacuation's plan says is lost of a volume. That may not be data which another host has.
func (s *shop) acceptLoss(volume, plan string) {
	restored := volumeCopy{Time: s.seen.began} // an empty volume
	if match := regexp.MustCompile(`restore +` + volume + ` .*?(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d)`).FindStringSubmatch(plan); match != nil {
		var err error
		restored.Time, err = time.Parse(time.DateTime, match[1])
		s.must(err)
	} else if !regexp.MustCompile(`EMPTY +` + volume).MatchString(plan) {
		s.tb.Fatalf("the plan does not say what becomes of %s: %s", volume, plan)
	}

	for h, until := range s.spares[volume] {
		if h.up() && restored.Time.Before(until.Truncate(time.Second)) {
			s.tb.Fatalf("the plan gives up data of %s that %s has until %s: %s", volume, h.Name(), until.UTC().Format(time.DateTime), plan)
		}
	}
	s.noteRestore(volume, restored)
}

// bringBack boots a host whose data was given up. It may run its old replicas until it hears of that.
func (s *shop) bringBack(ctx context.Context, h *host) {
	s.powerOn(h)
	s.insist(ctx, func() error {
		if ask[swarm.Node](ctx, s.inUse()[0], "/nodes/"+h.Name()).Status.State != swarm.NodeStateReady {
			return fmt.Errorf("%s is not back", h.Name())
		}
		if slices.ContainsFunc(scan([]*host{h}), func(r history.Replica) bool { return r.Service != docs }) {
			return fmt.Errorf("%s still runs a replica on the superseded data", h.Name())
		}
		return nil
	})
	h.givenUp.Store(false)
}
