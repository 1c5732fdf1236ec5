package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// maxStarts is how often a daemon on probation is started before the host goes back. systemd gives up after five starts.
const maxStarts = 3

// ErrNotSwitched means that the daemon of the release which the host's data belongs to must run in place of this one.
var ErrNotSwitched = errors.New("this host has not switched to the installed release")

// RunsClustersRelease reports whether the host's daemon is that of another release than this program's.
func (h Host) RunsClustersRelease() (bool, error) {
	status, err := h.Status()
	return status.State == api.SwitchWaiting || status.State == api.SwitchArmed, err
}

// RefuseSettings is for a program that cannot even load the daemon's settings. It returns ErrNotSwitched if the release that the
// host's data belongs to should try instead, and otherwise cause. The caller holds the daemon's lock.
func (h Host) RefuseSettings(cause error) error {
	status, err := h.Status()
	switch {
	case err != nil || status.State == api.SwitchDone || status.State == api.SwitchMigrating || h.hasPromised():
		return cause
	case status.State == api.SwitchWaiting:
		return ErrNotSwitched
	}
	return cmp.Or(h.abandon("its new daemon refuses its settings: "+cause.Error()), ErrNotSwitched)
}

// Start decides whether this program's daemon may run, and returns ErrNotSwitched if not. The caller holds the daemon's lock.
func (h Host) Start(log *slog.Logger) (*Switch, error) {
	data, err := h.dataRelease()
	if err != nil {
		return nil, err
	}
	order := h.order()
	s := newSwitch(h, log, data, order)

	switch {
	case data.Protocol == node.Protocol:
		h.endHold()
		return s, nil
	case order == nil:
		return nil, ErrNotSwitched
	case order.Starts == 0 && time.Now().Before(order.At):
		// The timer has not survived a reboot. A second timer does no harm.
		return nil, errors.Join(ErrNotSwitched, h.startTimer(*order))
	case order.Starts == 0 && order.Unit != "" && time.Since(order.At) > order.Timeout:
		return nil, s.goBack("its daemon was not restarted at the time of the switch")
	case order.Starts >= maxStarts && !h.hasPromised():
		return nil, s.goBack(fmt.Sprintf("its new daemon has ended %d times before the cluster had formed", order.Starts))
	}

	order.Starts++
	if err := writeJSON(h.orderFile(), order); err != nil && !h.hasPromised() {
		return nil, s.goBack(fmt.Sprintf("it cannot record the switch: %v", err))
	}
	h.endHold()
	failpoint.Reach("upgrade-start")

	log.Info("switching with the cluster", "from", data.Version, "version", h.Version)
	return s, nil
}

// MigrateFiles brings the host's own files to today's form. The daemon calls it before it reads them.
func (s *Switch) MigrateFiles(ctx context.Context, db *state.DB, cfg config.Config) error {
	files := migrate.Host{Root: s.host.DataRoot, State: db, Config: cfg, Notify: s.logChange}
	if err := migrate.Files(ctx, files, min(s.data.Migrations, migrate.HostMigrations())); err != nil {
		return err
	}
	s.state = db
	if s.data.Protocol != node.Protocol {
		return nil // see stay
	}

	var recorded release
	if _, err := readJSON(s.host.releaseFile(), &recorded); err != nil || recorded != s.host.ownRelease() {
		if err := writeJSON(s.host.releaseFile(), s.host.ownRelease()); err != nil { // a daemon must start on a full disk
			s.log.Warn("cannot record the release that this host's data belongs to", "err", err)
		}
	}
	s.leavePreviousRelease()
	return nil
}

// leavePreviousRelease keeps earlier daemons off the host's data, and deletes their programs.
func (s *Switch) leavePreviousRelease() {
	err := migrate.Commit(s.host.DataRoot, s.state)
	// A daemon on other data, or one that a later release's program has executed, must not take a program that is still needed.
	if hasMovedOn := s.order != nil || s.data != s.host.ownRelease(); hasMovedOn {
		err = errors.Join(err, s.host.removeOtherPrograms())
	}
	if err != nil {
		s.log.Warn("cannot tidy up after the previous release", "err", err)
	}
}

func (s *Switch) logChange(change string) { s.log.Info("migrated", "change", change) }
