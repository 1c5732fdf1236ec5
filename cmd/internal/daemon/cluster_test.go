package daemon

import (
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/monitor/alert"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor/survey"
	"github.com/minictl/minictl/cmd/internal/transfer/move"
)

// Whoever opens a call to workers must have its handler keep them to their own affairs, and say so here.
func TestWhatWorkersMayCall(t *testing.T) {
	open := []string{
		"stream/doctor-problems", "stream/doctor-survey", "stream/doctor-watch", "stream/image", "stream/image-blob", "stream/volume-move",
		"volume-move/check", "volume-move/commit", "volume-move/expect", "volume-move/fetch", "volume-move/outcome", "volume-move/read",
		"volume-copy/capture", "volume-copy/fetch", "volume-copy/fetch-archive", "volume-copy/index", "volume-copy/pass",
		"volume-copy/changes", "volume-copy/record", "volume-copy/size",
		"needs",                       // answers only about the one volume or image that the caller names
		"needs/names", "needs/origin", // likewise, of images and tags
		"needs/bound",         // names the services of the one volume whose identity the caller knows
		"needs/protecting",    // names the protected stacks of the one volume that the caller names
		"overview/notice",     // only makes a manager ask sooner, at a pace that the manager sets
		"stream/dns-withdraw", // takes only the caller out of DNS
	}

	emptyHost := &host.Host{Engine: &engine.Engine{}}
	d := &daemon{host: emptyHost, survey: &survey.Survey{}, mover: &move.Mover{}, alerts: &alert.Alerts{}, volumes: &volumes.Volumes{}}
	calls := d.handlers().Calls
	for i, h := range calls {
		want := rpc.Managers
		if slices.Contains(open, h.Name) {
			want = rpc.Members
		}

		if _, err := calls[:i].Find(h.Name); h.Callers != want || err == nil {
			t.Errorf("%s has the rule %d, or is served twice", h.Name, h.Callers)
		}
	}
}
