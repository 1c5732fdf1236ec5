package overview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestClockFaults(t *testing.T) {
	a, b, at := []string{"a"}, []string{"b"}, time.Unix(0, 0)
	for want, c := range map[string]api.WrongClock{
		`error on "": The clock on a, b is not set: it shows 1970-01-01 00:00 UTC.`: {Evidence: api.ClockUnset, Hosts: []string{"a", "b"}, Shows: at},
		`error on "a": The clock on a is 3 days behind that on b.`:                  {Evidence: api.ClockApart, Hosts: a, Others: b, Ahead: -72 * time.Hour},
		`error on "": The clock on a is 1m30s ahead of that on b.`:                  {Evidence: api.ClockDisputed, Hosts: a, Others: b, Ahead: 90 * time.Second},
		`note on "a": The clock on a has jumped 5 hours back, and shows`:            {Evidence: api.ClockStepped, Hosts: a, Ahead: -5 * time.Hour},
	} {
		faults := findFaults(View{Status: api.ClusterStatus{Clocks: []api.WrongClock{c}}})
		if len(faults) != 1 || !strings.HasPrefix(fmt.Sprintf("%s on %q: %s", faults[0].Severity, faults[0].On, faults[0].Cause), want) {
			t.Errorf("%+v, want %s", faults, want)
		}
	}
}
