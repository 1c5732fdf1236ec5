package survey

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// follow traces a packet from one container to another, or to one of its ports.
func (s *Survey) follow(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error) {
	report := api.DoctorReport{At: time.Now(), Self: s.cluster.Self().Name}
	to, port, err := target(req.To)
	if err != nil {
		return report, err
	}
	if to == "" {
		return report, fmt.Errorf("from %s to where? name a second container: %w", req.From, errdefs.ErrInvalidArgument)
	}

	tr := doctor.Trace{Port: port}
	tr.From, tr.Unanswered = s.find(ctx, req.From)
	tr.To, _ = s.find(ctx, to)

	step := func(what, detail string, findings []api.Finding) bool {
		result := api.StepOK
		if len(findings) > 0 {
			result, detail = api.StepFailed, findings[0].Kind
		}
		report.Steps, report.Findings = append(report.Steps, api.DoctorStep{What: what, Result: result, Detail: detail}), findings
		return len(findings) == 0
	}

	dst, _ := tr.Destination()
	if !step("shared network", dst.Network, tr.CheckSetup()) {
		return report, nil
	}

	if tr.From.Host != tr.To.Host {
		facts, err := s.surveyAll(ctx)
		if err != nil {
			return report, err
		}
		between := doctor.Diagnose(facts.Between(tr.From.Host, tr.To.Host))
		between = slices.DeleteFunc(between, func(f api.Finding) bool { return f.Severity != api.SeverityError })
		if !step("from "+tr.From.Host+" to "+tr.To.Host, "", between) {
			return report, nil
		}
	}

	if tr.Attempt, err = s.requestAttempt(ctx, tr); err != nil {
		return report, err
	}
	if !tr.Attempt.Pings && tr.Attempt.Row == "" && dst.Global && tr.From.Host != tr.To.Host {
		// The requests may arrive while the replies are lost.
		if back, err := s.requestAttempt(ctx, doctor.Trace{From: tr.To, To: tr.From}); err == nil {
			tr.ReturnRow = back.Row
		}
	}

	step("from "+req.From+" to "+req.To, dst.Addr.String(), tr.CheckDelivery())
	return report, nil
}

// requestAttempt asks the host of the source container to probe the destination.
func (s *Survey) requestAttempt(ctx context.Context, tr doctor.Trace) (doctor.Attempt, error) {
	req := attemptRequest{From: tr.From.Name, To: tr.To.Name, Port: tr.Port}
	req.At, _ = tr.Destination()
	if tr.From.Host != tr.To.Host {
		req.Host = s.member(tr.To.Host).DataPath
	}
	return call[doctor.Attempt](ctx, s, s.member(tr.From.Host).ID, streamAttempt, req)
}

// member returns the member with the given name, or the zero Member if it has just left.
func (s *Survey) member(name string) (found cluster.Member) {
	for _, m := range s.cluster.Members() {
		if m.Name == name {
			found = m
		}
	}
	return found
}

// target parses NAME or NAME:PORT.
func target(s string) (name string, port uint16, err error) {
	name, number, found := strings.Cut(s, ":")
	if !found {
		return s, 0, nil
	}
	p, err := strconv.ParseUint(number, 10, 16)
	if err != nil || p == 0 {
		return "", 0, fmt.Errorf("%s: %q is not a port number: %w", s, number, errdefs.ErrInvalidArgument)
	}
	return name, uint16(p), nil
}
