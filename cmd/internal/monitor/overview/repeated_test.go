package overview

import (
	"testing"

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
