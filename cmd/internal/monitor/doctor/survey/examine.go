package survey

import (
	"context"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// Examine implements server.DoctorBackend.
func (s *Survey) Examine(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error) {
	switch {
	case req.Host != "":
		return s.preflight(ctx, req.Host)
	case req.From != "":
		return s.follow(ctx, req)
	}

	report := api.DoctorReport{At: time.Now(), Self: s.cluster.Self().Name}
	facts, err := s.surveyAll(ctx)
	if err != nil {
		return report, err
	}
	report.Steps, report.Findings = doctor.Steps(facts), doctor.Diagnose(facts)
	return report, nil
}
