package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/doctor"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// settleLimit is how long a member that has just joined or started may take to get its vote, and to be reached by all.
const settleLimit = 30 * time.Second

// checkContainersStart keeps a host out of the cluster if doctor's trial container does not start there. As a member it would be
// given replicas, and fail them all.
func (a *addition) checkContainersStart(ctx context.Context) error {
	if a.plan.Entry == plan.Stay || a.host.Witness {
		return nil
	}

	report, err := a.host.cluster.Doctor(ctx, api.DoctorRequest{})
	if err != nil {
		return fmt.Errorf("start a trial container: %w", err)
	}

	i := slices.IndexFunc(report.Findings, problem.IsTrialFailure)
	if i < 0 {
		return nil
	}
	doctor.Write(a.c, api.DoctorReport{Findings: report.Findings[i : i+1]}, api.DoctorRequest{})
	return errors.New("containers do not start there")
}

// judge ends node add with doctor's verdict and the cluster's layout. It fails if something on the new host does not work.
func (a *addition) judge(ctx context.Context) error {
	say(a.c, "Running minictl doctor")
	st, report, err := a.examine(ctx)
	if err == nil && a.cure(ctx, a.withCures(ctx, report)) {
		st, report, err = a.examine(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s is a member, but doctor could not be asked: %w", a.plan.Name, err)
	}

	fmt.Fprintln(a.c.Out)
	report.Self = ""
	if report.IsSingleHost() && len(report.Findings) == 0 { // doctor would advise on joining by hand
		say(a.c, "Nothing is wrong.")
	} else { // without Self, no cure is to be typed "here"
		doctor.Write(a.c, report, api.DoctorRequest{})
	}
	say(a.c, "\n%s", plan.Survives(st))

	if len(plan.Errors(st, report.Findings, a.plan.Name)) > 0 || plan.ProxyIsStarting(report, a.plan.Name) {
		return fmt.Errorf("%s is a member, but does not work yet: do what doctor says above", a.plan.Name)
	}
	a.mentionRebalance(ctx)
	return nil
}

// mentionRebalance tells a user whose cluster has projects that they do not move to a new host by themselves.
func (a *addition) mentionRebalance(ctx context.Context) {
	if a.cluster == nil || a.plan.Entry == plan.Stay || a.host.Witness {
		return
	}
	stacks, _ := clusterapi.New(a.manager).Stacks(ctx) // only for this hint
	if slices.ContainsFunc(stacks, func(stack api.Stack) bool { return stack.Current() != nil }) {
		say(a.c, "Your projects stay where they are. To move some to %s, run:\n    minictl cluster rebalance", a.plan.Name)
	}
}

// examine runs doctor, and again while the cluster settles or has something that time may cure.
func (a *addition) examine(ctx context.Context) (st api.ClusterStatus, report api.DoctorReport, err error) {
	var before api.ClusterStatus
	if a.cluster != nil {
		before = a.cluster.Status
	}

	manager := clusterapi.New(a.manager)
	sayWaiting := sync.OnceFunc(func() { say(a.c, "Waiting for the proxy on %s to start", a.plan.Name) })
	settleBy := time.Now().Add(settleLimit)
	_ = await(ctx, startLimit, func() error { // a problem that has not passed is in the report
		isOverdue := time.Now().After(settleBy)
		if report, err = manager.Doctor(ctx, api.DoctorRequest{}); err != nil {
			return nil
		}
		st, err = manager.Status(ctx)

		switch {
		case plan.ProxyIsStarting(report, a.plan.Name):
			// A slow host that unpacks and starts its proxy is too busy for doctor's timeouts. Its time to settle
			// begins afterwards.
			sayWaiting()
			settleBy = time.Now().Add(settleLimit)
			return errors.New("the proxy is starting")
		case isOverdue:
			return nil
		case err != nil:
			return err
		case !plan.Settled(st) || plan.Unheard(before, st) || plan.MayPass(before, report, a.plan.Name):
			return errors.New("the cluster has not settled")
		}
		return nil
	})
	return st, report, err
}
