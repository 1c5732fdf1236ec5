package stack

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// rolloutPlan is all that a leader needs for a rollout.
type rolloutPlan struct {
	Plan       plan
	EndedTasks []string `json:"Earlier"` // the tasks that had ended before
	// Rollback is nil in a stack's first deploy, whose services stay so that their logs can be read, and on the way back.
	Rollback *rollbackPlan `json:"Back"`

	Token         string            // of the claim under which it was made
	Auth          map[string][]byte // sealed, by service
	Timeout       time.Duration
	PruneNetworks bool
}

// deployTarget is what a request amounts to.
type deployTarget struct {
	spec     *api.ReleaseSpec // the whole release
	applied  *api.ReleaseSpec // the part of it that is planned
	unwanted []string
	from     int
	notes    []string
	tagged   time.Time // when its new images get their tags
}

// StackDeploy plans a release. Unless that is a dry run, it has the leader roll it out.
func (k *Stacks) StackDeploy(ctx context.Context, name string, req api.StackDeploy) (out api.StackPlan, err error) {
	if err := checkRequest(name, req); err != nil {
		return out, err
	}

	if req.DryRun {
		out, _, err = k.prepare(ctx, name, req)
		return out, err
	}

	var refusal error
	err = k.update(ctx, "deploy "+name, func(ctx context.Context) (txn store.Txn, err error) {
		held, unchanged, err := k.loadClaim(ctx, name)
		if err != nil {
			return txn, err
		}
		if held.Token != req.Token || req.Token == "" {
			refusal = errClaimLost
			return txn, nil
		}

		var h *history
		if out, h, refusal = k.prepare(ctx, name, req); h == nil {
			return txn, nil
		}

		txn, err = h.txn()
		txn.If = append(txn.If, unchanged)
		return txn, err
	})
	if refusal != nil {
		return out, refusal
	}
	return out, err
}

var stackName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)

func checkName(name string) error {
	if len(name) > api.MaxStackName || !stackName.MatchString(name) {
		return apierror.Invalid("invalid stack name %.80q: want at most %d letters, digits, _, . and -", name, api.MaxStackName)
	}
	return nil
}

func checkRequest(name string, req api.StackDeploy) error {
	if req.Spec != nil {
		for i, v := range req.Spec.Services {
			if damaged(v) || v.Spec.Labels[api.LabelStack] != name || req.Spec.Service(v.Spec.Name) != &req.Spec.Services[i] {
				return apierror.Invalid("invalid service %.80q in the release: it needs a name of its own, a container and the label %s=%s",
					v.Spec.Name, api.LabelStack, name)
			}
		}
		for _, img := range req.Spec.Images {
			if image.TagOf(img.Ref) == "" || image.DigestOf(img.Ref) == "" {
				return apierror.Invalid("invalid image %.200q in the release: want NAME:TAG@DIGEST", img.Ref)
			}
		}
	}
	return checkName(name)
}

// prepare answers a request. It also returns the history with the rollout, or nil if there is nothing to store.
func (k *Stacks) prepare(ctx context.Context, name string, req api.StackDeploy) (out api.StackPlan, _ *history, err error) {
	h, err := k.loadRecordOrLegacy(ctx, name, false)
	if err == nil {
		err = k.loadSpecs(ctx, h)
	}
	if err != nil {
		return out, nil, err
	}

	s, err := k.loadState(ctx, name)
	if err != nil {
		return out, nil, err
	}
	in, err := resolveTarget(s, h, req)
	if err != nil {
		return out, nil, err
	}

	if !req.DryRun {
		if in.tagged = k.dateImages(ctx, in.spec, h.lastDeployedSpec()); req.Spec != nil {
			labelImages(s, req.Spec, in.tagged) // in shares its labels
		}
	}

	out.Refusals = conflicts(s, in.applied, in.unwanted)
	if err := k.loadSecretsAndConfigs(ctx, s); err != nil {
		return out, nil, err
	}
	if !req.DryRun || req.Spec == nil { // a client creates them after its dry run
		out.Refusals = append(out.Refusals, lacking(s, in.applied)...)
	}

	slices.Sort(out.Refusals)
	out.Refusals = slices.Compact(out.Refusals)

	p := newPlan(s, in.applied, in.unwanted, req.Recreate...)
	if !h.isSettled() {
		p = p.withInheritedServices(s, h.lastDeployedSpec())
	}

	data, err := k.judgeData(ctx, s, h, in.spec.StackSite, p, req.StackData)
	if err != nil {
		return out, nil, err
	}
	out.Steps, out.Empty, out.Notes = p.toAPI(), data.empty, slices.Concat(in.notes, data.notes)
	out.Refusals = append(out.Refusals, data.refusals...)

	joins := h.hasActiveRollout() && h.Rollout.State == api.ReleaseDeploying && req.Timeout == 0 && p.follows(h.Rollout) &&
		sameRelease(in.spec, h.specs[h.Rollout.Release])
	switch {
	case len(out.Refusals) > 0 && !req.DryRun:
		return out, nil, apierror.Conflict("%s", api.Refused(name, out.Refusals))
	case joins:
		out.Rollout, out.Notes = h.Rollout, append(out.Notes, fmt.Sprintf("release %d is being rolled out already", h.Rollout.Release))
		return out, nil, nil
	case !h.hasActiveRollout(), h.isSettled(): // a rollout that repeats the current release has no verdict to lose
	case h.Rollout.Ready:
		out.Behind = h.Rollout
	default:
		out.Notes = append(out.Notes, fmt.Sprintf("release %d has not ended, and is given up", h.Rollout.Release))
	}
	if req.DryRun && p.hasChanges() {
		return out, nil, nil
	}

	changed, err := k.startRollout(s, h, in, p, req)
	if changed && req.DryRun || err != nil {
		return out, nil, err
	}
	if out.Rollout = h.Rollout; !changed {
		return out, nil, nil
	}
	return out, h, nil
}

// judgeData reads where the cluster has data, and says what a plan does to it. That depends on where its images can run.
func (k *Stacks) judgeData(ctx context.Context, s *clusterState, h *history, site api.StackSite, p plan, req api.StackData) (dataCheckResult, error) {
	state, err := k.Services.BindState(ctx, false)
	if err != nil {
		return dataCheckResult{}, err
	}

	has := dataInventory{site: h.StackSite, services: state.Services, nodes: state.Nodes, bindings: state.Bindings, lastHosts: s.ranOn()}
	for _, r := range slices.Backward(h.Releases) {
		if spec := h.specs[r.Number]; spec != nil && r.State == api.ReleaseDeployed {
			has.formerServices = append(has.formerServices, spec.Services...)
		}
	}
	for _, spec := range h.Left {
		has.formerServices = append(has.formerServices, api.ReleaseService{Spec: spec})
	}

	p, notes, refusals := k.withPlatforms(ctx, p, state.Services, s.nodes)
	if len(refusals) > 0 {
		return dataCheckResult{refusals: refusals}, nil
	}

	v := checkData(s.name, has, site, p, req)
	v.notes = append(notes, v.notes...)
	return v, nil
}

// withPlatforms returns a plan whose specs have the platforms that their images will give them, and what that means for the hosts.
func (k *Stacks) withPlatforms(ctx context.Context, p plan, services []*object.Service, nodes []swarm.Node) (_ plan, notes, refusals []string) {
	p = slices.Clone(p)
	for i, st := range p {
		if st.Action == remove {
			continue
		}

		switch r := k.Services.Foresee(ctx, &p[i].Spec, serviceNamed(services, st.Spec.Name), nodes); {
		case r.Refusal != "":
			refusals = append(refusals, r.Refusal)
		case r.Note != "":
			notes = append(notes, r.Note)
		}
	}
	return p, notes, refusals
}

// resolveTarget works out what a request wants to run.
func resolveTarget(s *clusterState, h *history, req api.StackDeploy) (in deployTarget, err error) {
	if req.Spec != nil {
		return deployTarget{spec: withUntouchedServices(s, *req.Spec, req.Remove, h.lastDeployedSpec()), applied: req.Spec, unwanted: req.Remove}, nil
	}

	to := h.rollbackTarget()
	if req.To != 0 {
		to = h.release(req.To)
	}
	switch {
	case len(h.Releases) == 0 && len(s.ownServices()) == 0:
		return in, apierror.Invalid("nothing found in stack: %s", s.name)
	case len(h.Releases) == 0:
		return in, apierror.Invalid("stack %s was not made by minictl deploy: roll its services back with minictl service rollback", s.name)
	case to == nil && req.To == 0:
		return in, apierror.Invalid("stack %s has no earlier release", s.name)
	case to == nil:
		return in, apierror.Invalid("stack %s has no release %d: minictl stack history %[1]s lists those that are kept", s.name, req.To)
	case to.State != api.ReleaseDeployed:
		return in, apierror.Invalid("release %d of %s has not succeeded: choose one that minictl stack history %[2]s lists as deployed", to.Number, s.name)
	}

	from := s.runningRelease()
	if h.isSettled() {
		from = h.lastDeployedSpec() // services that no deploy has made stay
	}

	in = deployTarget{spec: h.specs[to.Number], from: to.Number}
	in.unwanted = missingServices(from, in.spec)

	var left []string
	in.applied, left = withOneShotsStopped(s, in.spec)
	for _, name := range left {
		in.notes = append(in.notes, name+" is a one-shot service. It does not run again, and what it did is not undone.")
	}
	return in, nil
}

// startRollout adds a plan's rollout to a history, and reports whether that has to be stored.
func (k *Stacks) startRollout(s *clusterState, h *history, in deployTarget, p plan, req api.StackDeploy) (changed bool, err error) {
	c := &rolloutPlan{Plan: p, EndedTasks: s.endedTasks(), Token: req.Token, Timeout: req.Timeout, PruneNetworks: req.PruneNetworks}
	if c.Auth, err = k.seal(req.Auth); err != nil {
		return false, err
	}

	now := time.Now().UTC()
	if len(h.Releases) == 0 && len(s.ownServices()) > 0 && p.hasChanges() { // stack deploy has made it
		h.add(api.Release{State: api.ReleaseDeployed, Time: now}, s.runningRelease())
	}

	if baseline := h.lastDeployedSpec(); baseline != nil {
		if h.isSettled() {
			baseline = s.runningRelease()
		}
		c.Rollback = new(newRollbackPlan(s, p, baseline))
		c.Rollback.Site = h.provenSite()
	}

	changed = h.Rev == 0 || h.hasActiveRollout() || req.PruneNetworks
	if h.hasActiveRollout() {
		h.setState(api.ReleaseSuperseded)
	}

	if was := h.StackSite; req.Spec != nil || in.spec.Home != "" {
		h.moveTo(in.spec.StackSite)
		changed = changed || h.StackSite != was
	}

	h.Rollout = &api.StackRollout{ID: object.NewID(), State: api.ReleaseDeploying}
	if in.spec = withImages(*in.spec, h.lastDeployedSpec(), in.tagged); h.isSettled() && sameRelease(in.spec, h.lastDeployedSpec()) {
		h.Rollout.Release, changed = h.Current().Number, h.noteImages(in.spec.Images) || changed
	} else {
		r := api.Release{State: api.ReleaseDeploying, Time: now, Author: req.Author, Commit: req.Commit, From: in.from}
		if r.Routes = routeChanges(h.lastDeployedSpec(), in.spec); in.from != 0 {
			r.Commit = h.release(in.from).Commit
		}
		h.Rollout.Release, changed = h.add(r, in.spec), true
	}

	r := newRollout(p, c.EndedTasks)
	r.observe(s, now)
	h.Rollout.Services = r.toAPI(nil)
	if !changed && !p.hasChanges() && len(r.pending()) == 0 && r.failures() == nil {
		h.Rollout.State, h.Rollout.Ready = api.ReleaseDeployed, true
		return false, nil
	}
	return true, h.setCourse(c)
}

func (h *history) setCourse(c *rolloutPlan) error {
	op, err := object.Pack(keyRolloutPlan+h.Name, c)
	h.ops = append(slices.DeleteFunc(h.ops, func(o store.Op) bool { return o.Key == op.Key }), op)
	return err
}
