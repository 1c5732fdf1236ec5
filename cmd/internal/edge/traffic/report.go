package traffic

import (
	"github.com/minictl/minictl/cmd/internal/api"
)

// Report is what one host's proxy knows of the routes' health. The maps are by the routes' Host+Path.
type Report struct {
	Samples map[string][]Sample
	// FailedChecks has the last result of each check that keeps failing.
	FailedChecks map[string]api.ProbeResult
	// Hung has the container IDs of the replicas that the proxy avoids, because they answer nothing.
	Hung []string
}
