package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// These are lines of the plan.
const (
	changeWithoutWayBack  = "It cannot go back if the switch fails, because the daemon of minictl %s is no longer in %s."
	changeWithNewSettings = "It cannot go back if the switch fails, nor restart before it, because minictl %s refuses its settings: %s"
)

// Try runs this program's migrations on a copy of the host's data, and reports what they change. The host's daemon may be running.
func (h Host) Try(ctx context.Context, cfg config.Config, order Order) (trial api.SwitchTrial, err error) {
	trial.Protocol = node.Protocol
	if status, err := h.Status(); err != nil || status.State == api.SwitchDone {
		return trial, err
	}
	data, err := h.releaseToLeave()
	if err != nil {
		return trial, err
	}

	trial.Needed = true
	if program, err := h.findProgram(data); err != nil {
		trial.HostChanges = append(trial.HostChanges, fmt.Sprintf(changeWithoutWayBack, data.Version, h.Programs))
	} else if refusal := refusalOfSettings(ctx, program, cfg.File); refusal != "" {
		trial.HostChanges = append(trial.HostChanges, fmt.Sprintf(changeWithNewSettings, data.Version, refusal))
	}

	// The copy has the cluster's keys, so it stays on their disk. What a killed trial leaves goes at the end of the switch.
	if err := os.MkdirAll(h.switchDir(), 0o700); err != nil {
		return trial, err
	}
	defer os.Remove(h.switchDir()) // unless it has other files
	scratch, err := os.MkdirTemp(h.switchDir(), "trial-")
	if err != nil {
		return trial, err
	}
	defer os.RemoveAll(scratch)

	copied := Host{DataRoot: scratch}
	if err := errors.Join(h.copyData(scratch), failpoint.Step("upgrade-trial")); err != nil {
		return trial, fmt.Errorf("copy this host's data for a trial: %w", err)
	}
	isWorker, err := copied.tryStore(ctx, order, &trial)
	if err == nil {
		err = copied.tryFiles(ctx, cfg, data.Migrations, isWorker || len(trial.NewCopies) > 0, &trial)
	}
	if err != nil {
		return trial, fmt.Errorf("try the migrations on a copy: %w", err)
	}
	return trial, nil
}

// refusalOfSettings returns why another release's daemon would not start with a file of settings, or "".
func refusalOfSettings(ctx context.Context, program, file string) string {
	if !exists(file) {
		return ""
	}
	path, done := runnable(program)
	defer done()

	if printed, err := exec.CommandContext(ctx, path, "daemon", "--validate", "--config-file", file).CombinedOutput(); err != nil {
		return strings.Join(strings.Fields(string(printed)), " ")
	}
	return ""
}

func (h Host) tryFiles(ctx context.Context, cfg config.Config, done int, needsSizes bool, trial *api.SwitchTrial) error {
	db, err := state.Open(h.stateFile())
	if err != nil {
		return err
	}

	notify := func(change string) { trial.HostChanges = append(trial.HostChanges, change) }
	closing := func(ports []api.FirewalledPort) { trial.ClosingPorts = ports }
	files := migrate.Host{Root: h.DataRoot, State: db, Config: cfg, Notify: notify, ClosingPorts: closing}
	if needsSizes {
		files.DataSizes = func(sizes map[string]int64) { trial.DataSizes = sizes }
	}
	err = migrate.Files(ctx, files, done)
	return errors.Join(err, db.Close())
}

func (h Host) tryStore(ctx context.Context, order Order, trial *api.SwitchTrial) (isWorker bool, err error) {
	copied, err := cluster.ReadCopy(h.clusterDir())
	if err != nil || copied.IsWorker {
		return err == nil, err
	}

	trial.Host = copied.Name
	_, err = migrate.Cluster{
		Sealer:         copied.Sealer,
		Notify:         func(change string) { trial.ClusterChanges = append(trial.ClusterChanges, change) },
		NewCopies:      func(all []api.HostData) { trial.NewCopies = all },
		AllowPlainText: order.AllowPlainText,
	}.Pairs(ctx, copied.Pairs)
	return false, err
}

// copyData copies what migrations work on into a directory; see migrate.Host.
func (h Host) copyData(to string) error {
	sources, _ := filepath.Glob(filepath.Join(h.DataRoot, "*.json")) // the pattern is valid
	for _, source := range append(sources, h.stateFile(), h.clusterDir()) {
		err := filepath.WalkDir(source, func(path string, entry fs.DirEntry, err error) error {
			relative, _ := filepath.Rel(h.DataRoot, path) // path is below the root
			switch {
			case err != nil:
			case entry.IsDir():
				err = os.Mkdir(filepath.Join(to, relative), 0o700)
			case entry.Type().IsRegular():
				err = copyQuietFile(path, filepath.Join(to, relative))
			}
			if errors.Is(err, fs.ErrNotExist) { // such as a temporary file of the daemon's
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// copyQuietFile copies a file again and again until it was not written meanwhile. A database's copy may be torn otherwise.
func copyQuietFile(from, to string) error {
	const attempts = 20
	for range attempts {
		if isWhole, err := copyFile(from, to); isWhole || err != nil {
			return err
		}
	}
	return fmt.Errorf("%s was written during each of %d attempts: try again when the cluster is less busy", from, attempts)
}

// copyFile copies a file, and reports whether that was left unchanged meanwhile.
func copyFile(from, to string) (isWhole bool, err error) {
	source, err := os.Open(from)
	if err != nil {
		return false, err
	}
	defer source.Close()
	before, err := source.Stat()
	if err != nil {
		return false, err
	}

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return false, err
	}
	_, err = io.Copy(target, source)
	if err := errors.Join(err, target.Close()); err != nil {
		return false, err
	}

	after, err := source.Stat()
	return err == nil && after.ModTime().Equal(before.ModTime()), err
}
