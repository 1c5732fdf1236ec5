package doctor

import (
	"strings"
	"testing"
)

func TestTrialFindings(t *testing.T) {
	missing := Trial{Error: "x", NoRuntime: true, Install: "apk add runc"}
	for name, c := range map[string]struct {
		trial            Trial
		code, says, cure string
	}{
		"a user namespace":   {Trial{Error: "x", UserNamespace: true, NoRuntime: true}, "user-namespace", "in a user namespace", ""},
		"no runtime":         {missing, "runtime-missing", "neither runc nor crun", "apk add runc"},
		"a worker's command": {missing.FromWorker(), "runtime-missing", "neither runc nor crun", ""},
		"a broken runtime":   {Trial{Error: "x", BrokenRuntime: "/bin/runc"}, "runtime-broken", "/bin/runc does not work", ""},
		"another cause":      {Trial{Error: "no\nveth"}, "trial-failed", "on h1: no veth.", ""},
		"a worker's words":   {Trial{Error: "no veth"}.FromWorker(), "trial-failed", `on h1: "no veth".`, ""},
	} {
		got := c.trial.Findings("h1")
		if len(got) != 1 || got[0].Code != c.code || !strings.Contains(got[0].Cause, c.says) || got[0].Cure != c.cure {
			t.Errorf("%s: %+v", name, got)
		}
	}

	if got := (Trial{}).FromWorker().Findings("h1"); got != nil {
		t.Errorf("a container that ran: %+v", got)
	}
}
