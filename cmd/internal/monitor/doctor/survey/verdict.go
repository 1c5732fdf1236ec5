package survey

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// Status is what cluster status knows to be wrong.
type Status interface {
	// Problems returns those of this moment that need no probes.
	Problems(ctx context.Context) []api.Finding
	// CountProblems includes what the background checks have found, and may be seconds old.
	CountProblems(ctx context.Context) int
}

// SetStatus adds the cluster's status to what is examined.
func (s *Survey) SetStatus(st Status) { s.status.Store(&st) }

// problems returns the status's.
func (s *Survey) problems(ctx context.Context) []api.Finding {
	if st := s.status.Load(); st != nil {
		return (*st).Problems(ctx)
	}
	return nil
}

// serveProblems tells no more than a number, so that a worker may ask.
func (s *Survey) serveProblems(ctx context.Context, _ struct{}) (int, error) {
	st := s.status.Load()
	if st == nil {
		return 0, fmt.Errorf("the daemon is starting: %w", errdefs.ErrUnavailable)
	}
	return (*st).CountProblems(ctx), nil
}

// conclude gives every report about the cluster its verdict: one without a problem means that none is known anywhere.
func (t *tracer) conclude(ctx context.Context) {
	r := &t.report
	switch {
	case t.req.From == "" && t.req.To == "":
		r.Findings = doctor.Conclude(r.Findings, t.s.problems(ctx), *t.surveyed)
	case doctor.Troubled(r.Findings): // the trace has its answer
	case t.surveyed != nil:
		r.Findings = append(r.Findings, doctor.Elsewhere(doctor.Conclude(doctor.Diagnose(*t.surveyed), t.s.problems(ctx), *t.surveyed))...)
	default:
		r.Findings = append(r.Findings, doctor.Elsewhere(doctor.Conclude(t.s.Findings(ctx), t.s.problems(ctx), doctor.Facts{}))...)
	}

	if !doctor.Troubled(r.Findings) {
		r.Findings = append(r.Findings, doctor.Failures(r.Steps)...)
	}
	if self := t.s.cluster.Self(); !doctor.Troubled(r.Findings) && (self.IsWorker() || self.Witness) {
		t.hearManager(ctx)
	}
}

// hearManager asks for the problems that a worker or a witness cannot see, such as a replica that waits.
func (t *tracer) hearManager(ctx context.Context) {
	const what = "services"
	manager := t.s.member(t.s.manager())
	if !manager.Alive() {
		t.skip(what, "no manager can be asked")
		return
	}

	n, err := ask(ctx, t.s, callProblems, manager.ID, struct{}{})
	if err != nil {
		t.skip(what, fmt.Sprintf("ask %s: %v", manager.Name, err))
		return
	}
	t.report.Findings = append(t.report.Findings, doctor.KnownTo(manager.Name, n)...)
}
