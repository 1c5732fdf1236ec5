package upgrade

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// Arm orders the switch. It replaces an order that has not begun.
func (h Host) Arm(order Order) error {
	data, err := h.releaseToLeave()
	if err != nil {
		return err
	}

	if err := os.MkdirAll(h.switchDir(), 0o700); err != nil {
		return err
	}
	if err := errors.Join(statedir.RemoveFile(h.failureFile()), statedir.RemoveFile(h.promiseFile())); err != nil {
		return err
	}
	// A daemon on probation writes its own version into the node record, which dataRelease would otherwise go by.
	if err := writeJSON(h.releaseFile(), data); err != nil {
		return err
	}
	if err := failpoint.Step("upgrade-arm"); err != nil {
		return err
	}

	order.Protocol = node.Protocol
	if err := writeJSON(h.orderFile(), order); err != nil {
		return err
	}
	_, _ = h.Hold() // so that the client names the time; the trial has told if there is no program to hold
	if err := h.startTimer(order); err != nil {
		return errors.Join(err, h.Cancel())
	}
	return nil
}

// CheckWithout refuses to leave out a host that the cluster does not have, which the switch would then wait for in vain.
func (h Host) CheckWithout(names []string) error {
	others, err := h.otherHosts()
	for _, name := range names {
		if !slices.Contains(others, name) {
			return errors.Join(err, fmt.Errorf("the cluster has no other host named %s: see `minictl node ls`", name))
		}
	}
	return nil
}

// Cancel takes back an order that has not begun.
func (h Host) Cancel() error {
	if _, err := h.releaseToLeave(); err != nil {
		return err
	}
	if err := statedir.RemoveFile(h.orderFile()); err != nil {
		return err
	}
	_, _ = h.Hold() // as in Arm
	return nil
}

// releaseToLeave returns the release that the host's data belongs to, or an error unless a switch from there may be ordered now.
func (h Host) releaseToLeave() (release, error) {
	status, err := h.Status()
	if err != nil {
		return release{}, err
	}
	data, err := h.dataRelease()

	switch {
	case err != nil:
		return data, err
	case data.Protocol > node.Protocol:
		return data, errdefs.ErrFailedPrecondition.WithMessage(
			"this host's data belongs to the newer minictl " + data.Version + ", and cannot be converted back: install that version again")
	case status.State == api.SwitchDone:
		return data, errdefs.ErrFailedPrecondition.WithMessage("this host has switched already")
	case status.State != api.SwitchWaiting && status.State != api.SwitchArmed:
		return data, errdefs.ErrConflict.WithMessage("the switch has begun on this host: it ends or goes back by itself while the daemon runs")
	}
	return data, nil
}

// timerScript restarts the unit $2 after $1 seconds, if the file $3 still has the order for the time $4.
const timerScript = `sleep "$1" && grep -qsF "$4" "$3" || exit 0; systemctl reset-failed "$2"; systemctl restart "$2"`

func (h Host) timerCommand(order Order) []string {
	const margin = 10 * time.Millisecond // a start before the time would not switch
	seconds := fmt.Sprintf("%.3f", (max(time.Until(order.At), 0) + margin).Seconds())
	return []string{"sh", "-c", timerScript, "minictl-switch", seconds, order.Unit, h.orderFile(), order.At.Format(time.RFC3339Nano)}
}

// startTimer has the daemon restarted at the order's time. The timer outlasts a lost ssh login.
func (h Host) startTimer(order Order) error {
	if order.Unit == "" {
		return nil
	}

	command := h.timerCommand(order)

	// logind may kill all processes of a login that has ended, so the timer is a unit if it can be.
	asUnit := []string{"--quiet", "--no-block", "--collect", "--description=switch of minictl to the installed release"}
	if exists("/run/systemd/system") && exec.Command("systemd-run", append(asUnit, command...)...).Run() == nil {
		return nil
	}

	timer := exec.Command(command[0], command[1:]...)
	timer.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := timer.Start(); err != nil {
		return fmt.Errorf("start the timer of the switch: %w", err)
	}
	return timer.Process.Release()
}
