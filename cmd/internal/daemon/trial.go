package daemon

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/moby/sys/userns"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor/survey"
	"github.com/minictl/minictl/runtime/ctrd"
)

// newTrial runs the engine's trial container for doctor, and collects what may explain a failure.
func (d *daemon) newTrial(rt *ctrd.Runtime) survey.TrialFunc {
	return func(ctx context.Context) (doctor.Trial, error) {
		err := d.host.Engine.Trials.RunTrialContainer(ctx)
		lacksInit := errdefs.IsNotImplemented(err) // a plain go build with cgo
		if err == nil || lacksInit || ctx.Err() != nil {
			return doctor.Trial{}, err
		}

		trial := doctor.Trial{Error: err.Error(), UserNamespace: userns.RunningInUserNS()}
		var dataRoot unix.Statfs_t
		trial.NoExec = unix.Statfs(d.cfg.DataRoot, &dataRoot) == nil && dataRoot.Flags&unix.ST_NOEXEC != 0
		switch runtime := d.host.Engine.Runtimes.DefaultRuntime(rt.OCIRuntimes(ctx)); {
		case runtime.Name == "":
			trial.NoRuntime = true
			trial.Install = ctrd.InstallCommand("")
		case runtime.Version == "":
			trial.BrokenRuntime = runtime.Path
		}
		return trial, nil
	}
}
