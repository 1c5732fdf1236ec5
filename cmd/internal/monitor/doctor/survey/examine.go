package survey

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// Examine implements clusterrouter.DoctorBackend.
func (s *Survey) Examine(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error) {
	if req.Host != "" {
		return s.preflight(ctx, req.Host, req.Encrypt || s.cluster.Self().Tunnel.Encrypted)
	}

	if self, standing := s.cluster.Self().Name, s.cluster.Status().Standing; standing != machine.Host { // it can probe nothing
		return api.DoctorReport{At: time.Now(), Self: self, Findings: []api.Finding{doctor.StandingFinding(string(standing), self)}}, nil
	}

	t := &tracer{s: s, req: req, report: api.DoctorReport{At: time.Now(), Self: s.cluster.Self().Name}}
	t.hosts = sync.OnceValues(func() (doctor.Facts, error) {
		facts, err := s.surveyAll(ctx)
		t.surveyed = &facts
		return facts, err
	})

	if req.From != "" || req.To != "" {
		if err := t.refer(t.follow(ctx)); err != nil {
			return t.report, err
		}
		return t.finish(ctx), nil
	}

	proxies := make(chan []doctor.Proxy, 1)
	go func() { proxies <- s.proxies(ctx, proxyRequest{}) }()

	facts, err := t.hosts()
	if err != nil {
		return t.report, err
	}

	if s.cluster.Self().IsWorker() {
		t.report.Steps = doctor.StepsOf(facts, t.report.Self)
		t.skip("other hosts", s.askManager())
	} else {
		t.report.Steps = doctor.Steps(facts)
		if len(broken(facts)) == 0 {
			t.checkMesh(ctx)
			t.checkSites(ctx)
		}
	}
	t.report.Findings = append(t.report.Findings, doctor.Diagnose(facts)...)
	t.checkProxies(<-proxies)
	t.noteClosedPorts(ctx)
	t.checkTrials(ctx, facts)
	t.report.Findings = append(t.report.Findings, s.inClear()...)
	return t.finish(ctx), nil
}

// tracer writes the report for one request.
type tracer struct {
	s      *Survey
	req    api.DoctorRequest
	report api.DoctorReport
	hosts  func() (doctor.Facts, error) // surveys all hosts, once

	surveyed *doctor.Facts // nil until then
}

// step adds a check to the report, less what that says already, and reports whether it passed.
func (t *tracer) step(what, detail string, findings []api.Finding) bool {
	step := api.DoctorStep{What: what, Result: api.StepOK, Detail: detail}
	if len(findings) > 0 {
		step.Result, step.Detail = api.StepFailed, findings[0].Code
	}
	if !slices.Contains(t.report.Steps, step) {
		t.report.Steps = append(t.report.Steps, step)
	}

	for _, f := range findings {
		if !slices.ContainsFunc(t.report.Findings, func(o api.Finding) bool { return o.Cause == f.Cause }) {
			t.report.Findings = append(t.report.Findings, f)
		}
	}
	return len(findings) == 0
}

func (t *tracer) skip(what, why string) {
	t.report.Steps = append(t.report.Steps, api.DoctorStep{What: what, Result: api.StepSkipped, Detail: why})
}

// broken returns the findings that are more than warnings.
func broken(facts doctor.Facts) []api.Finding {
	return slices.DeleteFunc(doctor.Diagnose(facts), func(f api.Finding) bool { return f.Severity != api.SeverityError })
}
