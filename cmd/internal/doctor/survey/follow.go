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
	"github.com/minictl/minictl/cmd/internal/doctor"
)

// follow traces a packet from one container to another, or to one of its ports.
func (s *Survey) follow(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error) {
	report := api.DoctorReport{At: time.Now(), Self: s.cluster().Self().Name}
	to, port, err := target(req.To)
	if err != nil {
		return report, err
	}
	if to == "" {
		return report, fmt.Errorf("from %s to where? name a second container: %w", req.From, errdefs.ErrInvalidArgument)
	}

	j := doctor.Journey{Port: port}
	j.From, j.Deaf = s.find(ctx, req.From)
	j.To, _ = s.find(ctx, to)
	step := func(what, detail string, findings []api.Finding) bool {
		result := api.StepOK
		if len(findings) > 0 {
			result, detail = api.StepFailed, findings[0].Kind
		}
		report.Steps, report.Findings = append(report.Steps, api.DoctorStep{What: what, Result: result, Detail: detail}), findings
		return len(findings) == 0
	}
	plug, _ := j.Meeting()
	if !step("a common network", plug.Network, j.Sets()) {
		return report, nil
	}

	if j.From.Host != j.To.Host {
		facts, err := s.All(ctx)
		if err != nil {
			return report, err
		}
		between := slices.DeleteFunc(doctor.Diagnose(facts.Between(j.From.Host, j.To.Host)), func(f api.Finding) bool { return f.Severity != api.SeverityError })
		if !step("from "+j.From.Host+" to "+j.To.Host, "", between) {
			return report, nil
		}
	}

	ask := attemptRequest{From: j.From.Name, To: j.To.Name, At: plug, Port: port}
	if j.From.Host != j.To.Host {
		ask.Host = s.member(j.To.Host).DataPath
	}
	if j.Attempt, err = call[doctor.Attempt](ctx, s, s.member(j.From.Host).ID, streamAttempt, ask); err != nil {
		return report, err
	}
	step("from "+req.From+" to "+req.To, plug.Addr.String(), j.Arrives())
	return report, nil
}

// member is the host of that name; the zero Member if it has just gone.
func (s *Survey) member(name string) (found cluster.Member) {
	for _, m := range s.cluster().Members() {
		if m.Name == name {
			found = m
		}
	}
	return found
}

// target reads NAME or NAME:PORT.
func target(s string) (name string, port uint16, err error) {
	name, number, found := strings.Cut(s, ":")
	if !found {
		return s, 0, nil
	}
	p, err := strconv.ParseUint(number, 10, 16)
	if err != nil || p == 0 {
		return "", 0, fmt.Errorf("%s: %q is no port: %w", s, number, errdefs.ErrInvalidArgument)
	}
	return name, uint16(p), nil
}
