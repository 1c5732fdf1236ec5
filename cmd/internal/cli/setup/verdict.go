package setup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/doctor"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// settleLimit is how long a new member may take to get its vote, and to be reached by all.
const settleLimit = 20 * time.Second

// judge ends node add with doctor's verdict and the cluster's layout. It fails if something on the new host does not work.
func (a *addition) judge(ctx context.Context) error {
	manager := clusterapi.New(a.manager)
	var st api.ClusterStatus
	_ = await(ctx, settleLimit, func() (err error) { // else the sentence on the layout says less
		if st, err = manager.Status(ctx); err == nil && !plan.Settled(st) {
			err = errors.New("a manager has no vote yet")
		}
		return err
	})

	say(a.c, "Running minictl doctor")
	report, err := a.examine(ctx, manager, st)
	if err == nil && a.cure(ctx, report) {
		report, err = a.examine(ctx, manager, st)
	}
	if err != nil {
		return fmt.Errorf("%s is a member, but doctor could not be asked: %w", a.plan.Name, err)
	}

	fmt.Fprintln(a.c.Out)
	if report.Self = ""; len(report.Steps)+len(report.Findings) == 0 { // doctor would advise on joining by hand
		say(a.c, "Nothing is wrong.")
	} else { // without Self, no cure is to be typed "here"
		doctor.Write(a.c, report, api.DoctorRequest{})
	}
	say(a.c, "\n%s", plan.Survives(st))

	if len(plan.Errors(st, report.Findings, a.plan.Name)) > 0 {
		return fmt.Errorf("%s is a member, but does not work yet: do what doctor says above", a.plan.Name)
	}
	return nil
}

// examine runs doctor, and again while it finds something on the new host that time may cure.
func (a *addition) examine(ctx context.Context, manager *clusterapi.Client, st api.ClusterStatus) (report api.DoctorReport, err error) {
	_ = await(ctx, settleLimit, func() error {
		report, err = manager.Doctor(ctx, api.DoctorRequest{})
		if err == nil && plan.MayPass(st, report.Findings, a.plan.Name) {
			return errors.New("something does not work")
		}
		return nil
	})
	return report, err
}
