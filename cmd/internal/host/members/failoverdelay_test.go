package members

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

func TestHeartbeatHasTheLimitsOfTheFailoverDelay(t *testing.T) {
	for period, isValid := range map[time.Duration]bool{
		0: true, time.Second / 3: true, 8 * time.Hour: true, time.Millisecond: false, -5 * time.Second: false, 24 * time.Hour: false,
	} {
		if err := checkSettings(swarm.Spec{Dispatcher: swarm.DispatcherConfig{HeartbeatPeriod: period}}); (err == nil) != isValid {
			t.Errorf("%s: %v", period, err)
		}
	}
}
