package survey

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// TrialFunc starts and removes one container on this host. An error means that it could not try.
type TrialFunc func(ctx context.Context) (doctor.Trial, error)

// SetTrial lets doctor start a container on this host. It must be called before Handlers.
func (s *Survey) SetTrial(trial TrialFunc) { s.trial = trial }

func (s *Survey) serveTrial(ctx context.Context, _ struct{}) (doctor.Trial, error) {
	if s.trial == nil {
		return doctor.Trial{}, fmt.Errorf("this host runs no containers: %w", errdefs.ErrNotImplemented)
	}
	return s.trial(ctx)
}

// trialHosts returns the hosts that run containers and have just answered this one. A worker may ask only itself.
func (s *Survey) trialHosts(facts doctor.Facts) (hosts []cluster.Node) {
	self := s.cluster.Self()
	if !self.Witness {
		hosts = append(hosts, self)
	}

	for _, m := range s.cluster.Members() {
		answered := slices.ContainsFunc(facts.Paths, func(p doctor.Path) bool {
			return p.From == self.Name && p.To == m.Name && p.Control == doctor.Answered && p.Refused == "" && p.WatchError == ""
		})
		if answered && !m.Witness && !self.IsWorker() {
			hosts = append(hosts, m.Node)
		}
	}

	slices.SortFunc(hosts, func(a, b cluster.Node) int { return strings.Compare(a.Name, b.Name) })
	return hosts
}

// checkTrials starts a container on each host. Only a user's request leads here, never the background checks.
func (t *tracer) checkTrials(ctx context.Context, facts doctor.Facts) {
	hosts := t.s.trialHosts(facts)
	trials := make([]doctor.Trial, len(hosts))
	errs := make([]error, len(hosts))
	var wg sync.WaitGroup
	for i, h := range hosts {
		wg.Go(func() {
			trials[i], errs[i] = ask(ctx, t.s, callTrial, h.ID, struct{}{})
			if _, isWorker := t.s.worker(h.ID); isWorker {
				trials[i] = trials[i].FromWorker()
			}
		})
	}
	wg.Wait()

	var tried []string
	var findings []api.Finding
	for i, h := range hosts {
		switch {
		case errdefs.IsNotImplemented(errs[i]): // it runs no containers; see serveTrial
		case errs[i] != nil:
			t.skip(api.StepTrial, fmt.Sprintf("ask %s: %v", h.Name, errs[i]))
		default:
			tried = append(tried, h.Name)
			findings = append(findings, trials[i].Findings(h.Name)...)
		}
	}

	if len(tried) > 0 {
		t.step(api.StepTrial, "started one on "+strings.Join(tried, ", "), findings)
	}
}
