package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/cli/cli/command"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// rollback returns a stack to an earlier release. The number 0 selects the last successful release before the latest.
func (d *deployer) rollback(ctx context.Context, stack *stackState, number int) error {
	if err := d.claim.hold(ctx, stack, api.DeployNeeds{}); err != nil {
		return err
	}

	req := api.StackDeploy{To: number, SkipCopy: d.skipCopy, StackData: api.StackData{StorageConsent: d.consent}}
	plan, err := d.plan(ctx, stack.name, req)
	if err != nil {
		return err
	}

	var warnings []string
	req.KeepFiles, warnings = d.writtenVolumes(ctx, stack, plan.EditedVolumes)
	if len(req.KeepFiles) > 0 {
		if plan, err = d.plan(ctx, stack.name, req); err != nil {
			return err
		}
	}

	d.target = rollbackTarget(stack, plan.RollbackTo)
	d.showPlan(stack.name, plan, nil, nil, nil)
	if ctx, err = d.confirmUnapplied(ctx, stack.name, warnings); err != nil {
		return err
	}
	ctx, err = d.confirmHazards(ctx, req, plan)
	if err != nil || d.dryRun {
		return err
	}
	return d.submitRelease(ctx, stack, req, plan)
}

// plan sends req as a dry run, and returns the daemon's plan. A refusal is returned as an error.
func (d *deployer) plan(ctx context.Context, stackName string, req api.StackDeploy) (api.StackPlan, error) {
	req.DryRun = true
	req.Timeout = d.timeout
	for {
		plan, err := d.cluster.StackDeploy(ctx, stackName, req)
		switch {
		case err != nil:
			return plan, err
		case len(plan.Refusals) > 0:
			return plan, errors.New(api.Refused(stackName, plan.Refusals))
		case plan.Behind == nil || d.dryRun:
			return plan, nil
		}

		// The previous rollout is ready, and only being verified. A new release would supersede that rollout, so let
		// it finish, and then plan again.
		fmt.Fprintf(d.console.Err, "Waiting until release %d of %s is verified\n", plan.Behind.Release, stackName)
		isVerificationOver := func(r *api.StackRollout) bool { return r.State.Ended() || !r.Ready }
		if _, err := d.pollRollout(ctx, stackName, plan.Behind, isVerificationOver); err != nil {
			return plan, err
		}
	}
}

// submitRelease submits a release, watches its rollout and prints the result. preview is the result of plan for req.
func (d *deployer) submitRelease(ctx context.Context, stack *stackState, req api.StackDeploy, preview api.StackPlan) error {
	auth, err := d.registryAuth(preview)
	if err != nil {
		return err
	}
	req.Auth = auth
	req.Token = d.claim.request.Token
	req.Author = requester.Author()
	req.Timeout = d.timeout

	plan, err := d.cluster.StackDeploy(ctx, stack.name, req)
	if err != nil {
		return err
	}
	rollout, err := d.watchRollout(ctx, stack, plan.Rollout)
	outdated, filesErr := d.verifyProjectFiles(ctx, stack.name, plan.EditedVolumes) // also after a failure
	d.console.Warn(outdated)
	d.unappliedCount += len(outdated)
	if filesErr != nil && (err != nil || rollout.Error != "") {
		d.console.Warn([]string{filesErr.Error()})
	}
	if err != nil && rollout != nil && stack.Current() != nil {
		return d.withVisitors(ctx, stack, err)
	}
	if err != nil {
		return err
	}

	if rollout.Error != "" { // the release has succeeded, but a service that it did not change is failing
		return errors.New(rollout.Error + "\nthis command has not touched what failed, so nothing was rolled back")
	}
	if filesErr != nil {
		return fmt.Errorf("%w\nthe rest of the release runs, and nothing was rolled back", filesErr)
	}

	changed := hasChanges(plan) || len(preview.Schedules) > 0 || stack.HasActiveRollout()
	d.showResult(ctx, stack, rollout, changed)
	d.warnOfRisks(ctx, req.Spec)
	d.warnOfClosedPorts(ctx, preview.Ports)
	return nil
}

// registryAuth returns the registry credentials, by service, that --with-registry-auth sends to the hosts.
func (d *deployer) registryAuth(plan api.StackPlan) (map[string]string, error) {
	auth := map[string]string{}
	if !d.withAuth {
		return auth, nil
	}
	for _, step := range plan.Steps {
		if step.Action == api.ActionKeep || step.Action == api.ActionRemove {
			continue
		}
		token, err := command.RetrieveAuthTokenFromImage(d.console.Usable(), step.Image)
		if err != nil {
			return nil, err
		}
		auth[step.Service] = token
	}
	return auth, nil
}

// hasChanges reports whether a plan changes any service.
func hasChanges(plan api.StackPlan) bool {
	return slices.ContainsFunc(plan.Steps, func(s api.PlanStep) bool { return s.Action != api.ActionKeep })
}

// stepOf returns a plan's step for a service. A service that the plan does not mention is kept.
func stepOf(plan api.StackPlan, service string) api.PlanStep {
	if step := find(plan.Steps, func(step *api.PlanStep) bool { return step.Service == service }); step != nil {
		return *step
	}
	return api.PlanStep{Action: api.ActionKeep}
}
