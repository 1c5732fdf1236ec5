package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/build"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Target is what a command is about to change. It is printed first, because much of it is implied by the directory and the context.
type Target struct {
	Name     string
	Stack    api.Stack
	Sources  []string      // the files
	Next     *api.Revision // nil if nothing is deployed
	Lifetime time.Duration // if the command gives the stack one
}

// Describe returns the target's lines.
func (t Target) Describe(cluster string) string {
	text := "Target: " + t.Name + " on " + cluster
	if t.Stack.Policy.Protected {
		text += ", protected"
	}
	if lifetime := cmp.Or(t.Lifetime, t.Stack.Policy.Lifetime); lifetime > 0 {
		text += ", a preview that expires " + strings.ToLower(units.HumanDuration(lifetime)) + " after its last deploy"
	}
	if len(t.Sources) > 0 {
		text += "\n  files    " + strings.Join(t.Sources, ", ")
	}
	if commits := t.describeCommits(); commits != "" {
		text += "\n  commit   " + commits
	}
	return console.Printable(text)
}

func (t Target) describeCommits() string {
	var running api.Revision
	if release := t.Stack.Running(); release != nil {
		running = release.Revision
	}
	switch {
	case t.Next == nil:
		return describeRevision(running)
	case running.Commit == "" && t.Next.Commit == "":
		return ""
	case running.Commit == t.Next.Commit:
		return describeRevision(*t.Next) + ", which runs already"
	}
	return cmp.Or(running.Commit, "none") + " → " + cmp.Or(describeRevision(*t.Next), "none")
}

func describeRevision(r api.Revision) string {
	if topic := topicOf(r); topic != "" {
		return r.Commit + " (" + topic + ")"
	}
	return r.Commit
}

// topicOf returns "BRANCH: SUBJECT", as far as they are known.
func topicOf(r api.Revision) string {
	if r.Branch == "" || r.Subject == "" {
		return r.Branch + r.Subject
	}
	return r.Branch + ": " + r.Subject
}

// showTarget prints d.target, unless it is still the one that was printed last.
func (d *deployer) showTarget() {
	if text := d.target.Describe(d.console.Cluster()); text != d.shownTarget {
		d.shownTarget = text
		fmt.Fprintln(d.console.Out, text)
	}
}

// describeSource adds to the request what it is made from, and the hazards that follow from that. It also sets the target.
func (a *deployAttempt) describeSource(ctx context.Context) {
	repo := repository(a.project.Dir)
	revision, gitErr := repo.revision(ctx, func() []string { return a.shippedPaths(ctx) })
	a.request.Revision = revision
	if revision.Commit != "" {
		a.request.Spec.Repository = repo.identity(ctx)
	}
	a.request.VariablesVersion = a.project.VariablesVersion()
	a.request.LocalVariables = a.project.LocalVariables()
	a.request.Expires = time.Duration(a.expires)

	a.checkHistory(ctx, repo, gitErr)
	if what := a.project.Options().EmptyName(); what != "" && a.stack.Running() != nil {
		a.request.Hazards = append(a.request.Hazards, what+" is empty, so this deploy goes to "+a.stack.name)
	}

	a.target = Target{
		Name: a.stack.name, Stack: a.stack.Stack, Sources: a.project.Sources(), Next: &a.request.Revision, Lifetime: a.request.Expires,
	}
}

// checkHistory compares the checkout with the running release. A preview is exempt, because its branch is rewritten and merged all the time.
func (a *deployAttempt) checkHistory(ctx context.Context, repo repository, gitErr error) {
	var hazard string
	a.doubt = ""
	running := a.stack.Running()
	isExempt := running == nil || a.expires > 0 || a.stack.Policy.IsPreview()
	switch {
	case gitErr != nil && isExempt:
		a.doubt = "the release records no commit, because " + gitErr.Error()
	case gitErr != nil:
		hazard = "this checkout may be older than the running release, because " + gitErr.Error()
	case !isExempt:
		hazard, a.doubt = repo.compareHistory(ctx, running, a.request.Revision)
	}
	if hazard != "" {
		a.request.Hazards = append(a.request.Hazards, hazard)
	}
}

// shippedPaths returns the files and folders of this machine that go into the release.
func (a *deployAttempt) shippedPaths(ctx context.Context) []string {
	paths := a.project.ShippedPaths(a.app)
	for _, b := range a.app.Builds {
		if job, err := build.NewJob(b.Args, b.Dockerfile); err == nil && !a.noBuild { // buildAll reports the error
			paths = append(paths, job.Files(ctx)...)
		}
	}
	return paths
}

// rollbackTarget returns the target of a rollback to a release.
func rollbackTarget(stack *stackState, number int) Target {
	target := Target{Name: stack.name, Stack: stack.Stack}
	if release := find(stack.Releases, func(r *api.Release) bool { return r.Number == number }); release != nil {
		target.Next = &release.Revision
	}
	return target
}

// confirmHazards has the user confirm what a plan would undo, and returns the context that carries the answer. Hazards that are
// confirmed already, and those of a dry run, are printed as warnings.
func (d *deployer) confirmHazards(ctx context.Context, req api.StackDeploy, plan api.StackPlan) (context.Context, error) {
	if !hasChanges(plan) && len(plan.Unconfirmed) == 0 && !d.dryRun { // a dry run has skipped the builds
		return ctx, nil
	}

	hazards := slices.Concat(req.Hazards, plan.Hazards)
	d.console.Warn(append([]string{d.doubt}, plan.Warnings...))
	if len(plan.Unconfirmed) > 0 && d.takeover != nil { // also in the preview, because the real run comes after Docker's stop
		return ctx, errors.New(api.Unconfirmed(plan.Unconfirmed, hazards))
	}
	if len(plan.Unconfirmed) > 0 && !d.dryRun {
		return d.console.ConfirmStacks(ctx, plan.Unconfirmed, hazards)
	}

	d.console.Warn(hazards)
	if len(plan.Unconfirmed) > 0 {
		fmt.Fprintln(d.console.Out, "Note: because of these warnings, a real run needs --confirm "+strings.Join(plan.Unconfirmed, ","))
	} else if len(hazards) > 0 && !hasChanges(plan) && len(api.RequesterOf(ctx).Confirmed) == 0 {
		fmt.Fprintln(d.console.Out, "Note: because of these warnings, a real run that changes something needs --confirm "+d.target.Name)
	}
	return ctx, nil
}
