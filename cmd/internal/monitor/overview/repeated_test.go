package overview

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// The problem is the same whether or not the replica runs at the moment.
func TestRepeatedFailuresAreSteady(t *testing.T) {
	for want, replica := range map[string]servicestatus.Replica{
		"crash-loop/web":    {Reason: "exit", CrashLooping: true},
		"out-of-memory/web": {Reason: "kill", OutOfMemory: true},
	} {
		for state, serving := range map[servicestatus.State]uint64{servicestatus.Serving: 1, servicestatus.Failing: 0} {
			replica.State = state
			service := Service{Name: "web", Count: servicestatus.Count{Wanted: 1, Serving: serving, Replicas: []servicestatus.Replica{replica}}}
			if got := service.fault().Key(); got != want {
				t.Errorf("%s: got %s, want %s", state, got, want)
			}
		}
	}
}

func TestKillForAStacksLimit(t *testing.T) {
	const limit = 64 << 20
	const cure = "minictl stack limit acme --memory 128m"
	replicas := []servicestatus.Replica{{State: servicestatus.Serving, Host: "a", StackLimit: limit}}
	service := Service{Name: "acme_web", Stack: "acme", Count: servicestatus.Count{Wanted: 1, Serving: 1, Replicas: replicas}}

	for present, want := range map[int64]string{limit: cure, 2 * limit: "", 0: ""} {
		var got string
		v := View{Services: []Service{service}, Policies: map[string]api.StackPolicy{"acme": {Limits: api.StackLimits{Memory: present}}}}
		findStacksOutOfMemory(v, func(f api.Finding) { got += f.Cure })
		if got != want {
			t.Errorf("with a limit of %d, the cure is %q, want %q", present, got, want)
		}
	}

	replicas[0].OutOfMemory, replicas[0].Reason = true, "kill"
	if got := service.fault().Cure; got != cure {
		t.Errorf("the cure of a series is %q", got)
	}
}
