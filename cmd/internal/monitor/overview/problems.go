package overview

import (
	"cmp"
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// Problems implements survey.Status. Nothing of it is cached, since doctor is run right after a cure. It leaves Config.Found out,
// which doctor knows better.
func (o *Overview) Problems(ctx context.Context) []api.Finding {
	o.mu.Lock()
	defer o.mu.Unlock()

	v := o.judge(context.WithoutCancel(ctx), Request{Fresh: true}, nil)
	o.last = View{} // the status must not contradict doctor

	problems := v.problems()
	for _, f := range v.faults {
		if f.kind == wrongClock && f.Severity == api.SeverityNote { // no probe sees that all clocks have jumped alike
			problems = append(problems, f.Finding)
		}
	}
	return problems
}

// problems returns the findings that count in doctor's verdict.
func (v View) problems() (out []api.Finding) {
	for _, f := range v.faults {
		f.Kind = cmp.Or(f.Kind, f.kind.name())
		if !v.followsFromHosts(f) {
			out = append(out, f.Finding)
		}
	}
	for _, f := range v.others {
		f.Kind = cmp.Or(f.Kind, doctor.KindStatus)
		out = append(out, f)
	}
	return slices.DeleteFunc(out, func(f api.Finding) bool { return f.Severity == api.SeverityNote })
}

// CountProblems implements survey.Status.
func (o *Overview) CountProblems(ctx context.Context) int {
	return len(o.Look(ctx).problems())
}

// name returns the Kind that doctor gives to a fault which has none.
func (k kind) name() string {
	switch k {
	case undecided:
		return doctor.KindNoLeader
	case hostDown, witnessDown, noPath, switching:
		return doctor.KindUnexplained
	case lacking, crashing, stalled:
		return doctor.KindReplicaMissing
	case warned:
		return doctor.KindHostWarning
	}
	return doctor.KindStatus
}

// followsFromHosts reports whether a service lacks only replicas whose hosts are down, which have their own findings.
func (v View) followsFromHosts(f fault) bool {
	i := slices.IndexFunc(v.Services, func(s Service) bool { return s.ID == f.subject })
	if f.kind != lacking || i < 0 {
		return false
	}

	s, lost := v.Services[i], uint64(0)
	for _, r := range s.Replicas {
		if r.State == servicestatus.Down && slices.ContainsFunc(v.Hosts, func(h Host) bool { return h.Name == r.Host && !h.Up() }) {
			lost++
		}
	}
	return lost > 0 && s.Serving+s.Completed+lost >= s.Wanted
}
