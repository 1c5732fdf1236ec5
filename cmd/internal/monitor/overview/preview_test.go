package overview

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

func TestPreviewsHaveNoProblems(t *testing.T) {
	var v View
	for _, stack := range []string{"shop", "pr-1"} {
		var s Service
		s.Name, s.Stack, s.Temporary = stack+"_web", stack, stack == "pr-1"
		v.Services = append(v.Services, s)
		var r api.RouteStatus
		r.Host, r.Service = stack+".example.com", s.Name
		v.Routes = append(v.Routes, r)
	}

	for stack, isProblem := range map[string]bool{"shop": true, "pr-1": false} {
		for _, f := range v.withPreviewsAsNotes([]api.Finding{
			problem.ReplicaMissing.New(stack+"_web", api.Finding{Service: stack + "_web"}),
			problem.RouteFailing.New(stack+".example.com", api.Finding{Stack: stack}),
			problem.NoCertificate.New(stack+".example.com", api.Finding{}),
			problem.DNSTooDeep.New(stack+".example.com", api.Finding{}),
		}) {
			if f.IsProblem() != isProblem {
				t.Errorf("%s has %+v", stack, f)
			}
		}
	}
}
