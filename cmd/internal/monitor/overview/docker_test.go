package overview

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

func TestStackThatDockerRunsAgain(t *testing.T) {
	report := Report{RunInDocker: []string{"shop", "removed", "x; reboot"}}
	if report.symptoms(time.Now()) == "" {
		t.Error("the host would tell no manager")
	}

	view := (&cluster{status: hosts("a"), report: map[string]Report{"a": report}}).overview().Look(t.Context())
	view.Services = []Service{{Name: "shop_db", Stack: "shop"}}
	var findings []api.Finding
	findRunInDocker(view, func(f api.Finding) { findings = append(findings, f) })
	if len(findings) != 1 || findings[0].Cure != problem.StopInDocker("shop") || findings[0].On != "a" {
		t.Errorf("got %+v", findings)
	}
}
