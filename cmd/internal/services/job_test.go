package services_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/memnet"
)

// TestScheduledJob runs a job every minute on three managers whose clocks disagree and step, while leaders die or are cut off just as
// it is due. No minute fires twice, no run has two containers, no two run at once, and the job always goes on.
func TestScheduledJob(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, rng: rand.New(rand.NewPCG(1, 0)), net: memnet.New(), did: map[string]int{}, over: map[string][]string{}}
		defer s.close()
		for i := range 3 {
			s.hosts = append(s.hosts, newHost(s, i, dir))
			s.hosts[i].skew.Store(int64(time.Duration(i-1) * 25 * time.Second))
			s.hosts[i].boot()
		}
		s.begin()

		spec := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "dump:1"}}}
		spec.Name, spec.Labels = "dump", map[string]string{api.LabelSchedule: "* * * * *"}
		if _, err := s.hosts[0].control.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}

		j := &jobLog{s: s, minutes: map[time.Time]uint64{}, started: map[string]time.Time{}}
		defer func() { t.Logf("%d runs in %d minutes that fired", len(j.started), len(j.minutes)) }()

		const years = 10 * 365 * 24 * time.Hour
		for _, step := range []time.Duration{0, -90 * time.Second, 0, years, -years, 0, time.Hour, -time.Hour, 0} {
			for _, h := range s.hosts {
				h.skew.Add(int64(step))
			}
			j.awaitRun()
			j.loseLeader()
		}
		j.awaitRun()

		if len(j.started) > len(j.minutes) {
			t.Errorf("%d containers have run for %d times\n%s", len(j.started), len(j.minutes), s)
		}
	})
}

// jobLog observes a job, and plays its program.
type jobLog struct {
	s       *simulation
	minutes map[time.Time]uint64 // the run that each has begun, by the clock of its leader
	started map[string]time.Time // by container
}

// runLasts is longer than it takes to replace a leader.
const runLasts = 20 * time.Second

// look lets a moment pass.
func (j *jobLog) look() {
	t := j.s.t
	sleep(t.Context(), 100*time.Millisecond)

	running := 0
	for _, h := range j.s.hosts {
		for _, c := range h.running() {
			if running++; j.started[c.ID].IsZero() {
				j.started[c.ID] = time.Now()
			}
			if time.Since(j.started[c.ID]) > runLasts {
				_ = h.set(c.ID, "exited", 0)
			}
		}
		if !h.up() {
			continue
		}

		all, _ := object.Services(t.Context(), h.cluster.LocalStore.Store(), false)
		if len(all) == 0 || all[0].Job.JobIteration.Index == 0 {
			continue
		}
		run, minute := all[0].Job.JobIteration.Index, all[0].Job.LastExecution.Truncate(time.Minute)
		if first, fired := j.minutes[minute]; fired && first != run {
			t.Fatalf("%v has begun runs %d and %d\n%s", minute, first, run, j.s)
		}
		j.minutes[minute] = run
	}

	if running > 1 {
		t.Fatalf("runs overlap\n%s", j.s)
	}
}

func (j *jobLog) until(what string, ok func() bool) {
	for began := time.Now(); !ok(); j.look() {
		if time.Since(began) > 2*patience {
			j.s.t.Fatalf("no %s\n%s", what, j.s)
		}
	}
}

func (j *jobLog) awaitRun() {
	before := len(j.started)
	j.until("run", func() bool { return len(j.started) > before })
}

// loseLeader takes the leader away for a while, within milliseconds of the job's next time.
func (j *jobLog) loseLeader() {
	s, i := j.s, -1
	j.until("leader that is about to fire", func() bool {
		i = slices.IndexFunc(s.hosts, func(h *host) bool {
			id, led := h.cluster.LocalStore.Leader()
			return led && id == h.cluster.View.Self().ID
		})
		return i >= 0 && s.hosts[i].now().Second() == 59
	})

	h := s.hosts[i]
	sleep(s.t.Context(), time.Second-time.Duration(h.now().Nanosecond())+time.Duration(s.rng.IntN(6)-1)*time.Millisecond)
	if s.rng.IntN(2) == 0 {
		h.kill()
	} else {
		s.partition = 1 << i
		s.cut(nil)
	}

	for range 300 {
		j.look()
	}
	s.partition = 0
	s.cut(nil)
	h.boot()
	j.until("healing", func() bool { return s.healed() == nil })
}
