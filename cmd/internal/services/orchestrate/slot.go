package orchestrate

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

const (
	// patience is how long a task waits for the end of the one that it replaces.
	patience = time.Minute
	// settled is how long a host has been back before it is believed what it said of its tasks when it was last heard.
	settled = 5 * time.Second
)

// slot is one place of a service.
type slot struct {
	number int
	node   string         // the one host that it is for, if the service is global
	tasks  []*object.Task // that were ever in it and are not forgotten, the oldest first

	head *object.Task // is meant to run; nil: none is
	heir *object.Task // is to follow head
	away *object.Task // is meant to run, but its host is down
	more bool         // there are other heads, of which one has to go before anything else begins
}

// newest is the last task of the slot.
func (sl *slot) newest() *object.Task {
	if len(sl.tasks) == 0 {
		return nil
	}
	return sl.tasks[len(sl.tasks)-1]
}

// lookInto finds out who is in the slot. What has ended is no longer meant to run, and of several heads one stays.
func (p *plan) lookInto(s *object.Service, sl *slot) {
	var present []*object.Task
	sl.head, sl.heir, sl.away, sl.more = nil, nil, nil, false
	for _, t := range sl.tasks {
		switch {
		case !t.Wanted() || done(t) || p.tasks[t.ID] == nil:
		case t.Ended():
			p.desire(t, swarm.TaskStateShutdown)
		case p.away(t):
			sl.away = t
		default:
			present = append(present, t)
		}
	}

	if slices.ContainsFunc(sl.tasks, done) { // and this one, too, ran on a host that had been down
		for _, t := range present {
			p.end(t, "")
		}
		return
	}

	var heads, heirs []*object.Task
	for _, t := range present {
		if slices.ContainsFunc(present, func(o *object.Task) bool { return o.ID == t.Replaces }) {
			heirs = append(heirs, t)
		} else {
			heads = append(heads, t)
		}
	}

	if len(heads) > 0 {
		sl.head, sl.more = p.choose(s, heads), len(heads) > 1
	}

	for _, t := range heirs {
		if t.Replaces != sl.head.ID {
			continue
		}
		if sl.heir != nil { // its host was down when it got a successor
			p.end(sl.heir, "")
		}
		sl.heir = t
	}
}

// choose returns the head that stays of several, which there are when a host returns whose tasks had been replaced: the
// newest spec's, and of two that run the older. The others end once that one is known to run.
func (p *plan) choose(s *object.Service, heads []*object.Task) *object.Task {
	rank := func(t *object.Task) int {
		r := 0
		if p.outdated(s, t) {
			r += 2
		}
		if !running(t) {
			r++
		}
		return r
	}
	stays := slices.MinFunc(heads, func(a, b *object.Task) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), object.Older(a, b)) })
	if len(heads) == 1 || !running(stays) {
		return stays
	}

	if wait := settled - p.since(stays); wait > 0 {
		p.look(wait)
		return stays
	}
	for _, t := range heads {
		if t != stays {
			p.end(t, "")
		}
	}
	return stays
}

// handOver goes on with the replacement of a slot's head by its heir.
func (p *plan) handOver(s *object.Service, sl *slot) {
	head, heir := sl.head, sl.heir
	if heir == nil {
		return
	}
	why, leaving := p.leaving[head.ID]
	reason, lost := p.leaving[heir.ID]

	switch {
	case !running(heir) && (lost || p.outdated(s, heir)): // its host goes, or there is a newer spec: begin anew
		p.end(heir, reason)
		sl.heir = nil
	case heir.Node == "":
		p.place(heir, head, !stopFirst(s) || leaving)
		if heir.Node == "" && leaving { // nothing is better than staying
			p.end(head, why)
		}
	case running(heir), heir.Desired == swarm.TaskStateReady && (prepared(heir) || !running(head)):
		p.end(head, why)
	}
}

func prepared(t *object.Task) bool {
	return object.Rank(t.State()) >= object.Rank(swarm.TaskStateReady)
}

// start has a head run that has only been prepared, when its delay is over and the task before it has ended.
func (p *plan) start(s *object.Service, head *object.Task) {
	before := p.tasks[head.Replaces]
	if before != nil && (before.Ended() || p.away(before)) {
		before = nil
	}
	if head.Node == "" {
		p.place(head, before, before == nil)
	}

	if head.Desired != swarm.TaskStateReady {
		return
	}
	if wait := head.Delay - p.age(head); wait > 0 {
		p.look(wait)
		return
	}

	if before != nil {
		if schedule.KeepsData(head) || !prepared(head) { // two at once would spoil the data
			return
		}
		if wait := patience - p.since(head); wait > 0 {
			p.look(wait)
			return
		}
	}
	p.desire(head, meant(s))
}

// meant is the state that a service's tasks are to reach.
func meant(s *object.Service) swarm.TaskState {
	if isJob(s) {
		return swarm.TaskStateComplete
	}
	return swarm.TaskStateRunning
}

// fill puts a task into a slot where nobody is.
func (p *plan) fill(s *object.Service, sl *slot) {
	last := sl.newest()
	t := p.create(s, sl)
	if last == nil || last == sl.away { // if that one runs after all, the two are equals
		p.place(t, nil, true)
		return
	}

	t.Replaces = last.ID
	if failed(last) {
		t.Delay = restartDelay(last.Spec)
	}
	if t.Delay > 0 || !last.Ended() {
		t.Desired = swarm.TaskStateReady
	}
	p.place(t, last, false)
}

// follow gives the slot's head an heir.
func (p *plan) follow(s *object.Service, sl *slot, startFirst bool) {
	sl.heir = p.create(s, sl)
	sl.heir.Replaces = sl.head.ID
	if !startFirst {
		sl.heir.Desired = swarm.TaskStateReady
	}
	p.place(sl.heir, sl.head, startFirst)
}

// retry reports whether the head may be given an heir now. After one that failed there is a delay, as between restarts.
func (p *plan) retry(s *object.Service, sl *slot) bool {
	last := sl.newest()
	if last.Replaces != sl.head.ID || !failed(last) || p.outdated(s, last) {
		return true
	}
	wait := restartDelay(last.Spec) - p.since(last)
	p.look(wait)
	return wait <= 0
}

// create makes a task of the service's present spec. It has no host yet.
func (p *plan) create(s *object.Service, sl *slot) *object.Task {
	t := &object.Task{
		ID: p.NewID(), Service: s.ID, Name: s.Spec.Name, Created: p.Now, Slot: sl.number, For: sl.node,
		Spec: s.Spec.TaskTemplate, Version: s.Version, Labels: s.Spec.Labels, Endpoint: s.Endpoint, Desired: meant(s),
	}
	if isJob(s) {
		t.Iteration = &swarm.Version{Index: iteration(s)}
	}
	if last := sl.newest(); last != nil && !t.Created.After(last.Created) { // another leader's clock may have been ahead
		t.Created = last.Created.Add(1)
	}
	sl.tasks = append(sl.tasks, t)
	p.tasks[t.ID] = t
	p.changed = true
	return t
}

// place looks for a host. With startFirst, t runs beside before, the task that it replaces. If no host can have both, or
// if not startFirst, what before uses is free for t, which then starts when before has ended.
func (p *plan) place(t, before *object.Task, startFirst bool) {
	if startFirst && (before == nil || !schedule.KeepsData(t)) {
		if p.assign(t); t.Node != "" || before == nil {
			return
		}
	}

	p.hosts.Release(before)
	p.assign(t)
	p.hosts.Take(before)
	if t.Node != "" && !before.Ended() {
		p.desire(t, swarm.TaskStateReady)
	}
}

func (p *plan) assign(t *object.Task) {
	node, waiting := "", ""
	if t.For == "" {
		node, waiting = p.hosts.Place(t)
	} else if waiting = p.hosts.Fits(t, t.For); waiting == "" {
		node = t.For
	}

	if node != "" {
		t.Node, t.Waiting, t.For = node, "", ""
		p.hosts.Take(t)
		p.changed = true
	} else if t.Waiting != waiting {
		t.Waiting = waiting
		p.changed = true
	}
}

// leave has the slot's head replaced if its node is not to have it any longer.
func (p *plan) leave(s *object.Service, sl *slot) {
	why, leaving := p.leaving[sl.head.ID]
	switch {
	case !leaving || sl.heir != nil || sl.more:
	case condition(sl.head.Spec) == swarm.RestartPolicyConditionNone, !running(sl.head):
		p.end(sl.head, why)
	case p.retry(s, sl):
		p.follow(s, sl, true)
	}
}
