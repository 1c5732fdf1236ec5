package overview

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Problems implements survey.Status. Nothing of it is cached, since doctor is run right after a cure. It leaves Config.Found out,
// which doctor knows better.
func (o *Overview) Problems(ctx context.Context) []api.Finding {
	o.mu.Lock()
	defer o.mu.Unlock()

	v := o.judge(context.WithoutCancel(ctx), Request{Fresh: true}, nil)
	o.last = View{} // the status must not contradict doctor

	problems := v.problems()
	for _, f := range v.Findings {
		// No probe sees that all clocks have jumped alike, or which path packets take.
		if !f.IsProblem() && problem.IsAny(f, problem.WrongClock, problem.FastPath, problem.FastPathPartial) {
			problems = append(problems, f)
		}
	}
	return problems
}

// problems returns the findings that count in doctor's verdict: causes, without their consequences.
func (v View) problems() []api.Finding {
	return slices.DeleteFunc(slices.Clone(v.Findings), func(f api.Finding) bool { return !f.IsProblem() || f.ExplainedBy != "" })
}

// CountProblems implements survey.Status.
func (o *Overview) CountProblems(ctx context.Context) int {
	return len(o.Look(ctx).problems())
}
