package deploy

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

// This file has the main steps of a deploy. The client translates the compose files into a release, asks the daemon for a
// plan (what would happen to each service), prints the plan, and submits the release.

// options are the command-line options, except for the options that select the compose files.
type options struct {
	services []string // the arguments, without the stack's prefix; empty for all services
	scale    []string // the values of --scale
	pull     string
	home     string // --home: the host to use as the stack's home
	timeout  time.Duration
	consent  api.StorageConsent // --switch-storage
	expires  duration.Flag

	dryRun         bool
	prune          bool
	noBuild        bool
	forceBuild     bool // --build
	withAuth       bool // --with-registry-auth
	skipCopy       bool
	keepSecrets    bool
	renewAnonymous bool // --renew-anon-volumes
	noDeps         bool
	recreate       bool // --force-recreate
	recreateDeps   bool // --always-recreate-deps

	returnWhenReady bool // see hasOutcome
	plainProgress   bool // print a line for each change, even on a terminal

	// Only compose up sets these.
	limits   api.DeployLimits
	attached bool
	observer Observer

	// Only adopt sets these.
	takeover *Takeover
	hidePlan bool
}

// deployer holds the state of one run of deploy or stack rollback.
type deployer struct {
	options
	console *console.Console
	client  *client.Client     // the Docker API
	cluster *clusterapi.Client // minictl's own API, on the same daemon
	claim   *claim             // the lease that keeps other deploys of the stack out

	prefetched     map[string]func() (*stackState, error) // by stack name: see prefetchStack
	volumeBindings []composefile.VolumeBinding            // the records that tie the stack's replicas to hosts' volumes
	remains        map[string]api.Remains                 // containers and volumes left by docker compose, by host name
	mounts         []composefile.Mount                    // to be shown in the plan

	target      Target
	shownTarget string
	doubt       string // a warning that the checkout may be older than the running release

	unappliedCount int                 // the number of warnings about parts of the compose files that are not applied
	deployed       []swarm.ServiceSpec // the stack's services, once the deploy has succeeded
}

func newDeployer(c *console.Console, o options) (*deployer, error) {
	cl, err := c.Client()
	if err != nil {
		return nil, err
	}
	return &deployer{options: o, console: c, client: cl, cluster: clusterapi.NewPoller(cl)}, nil
}

// deployAttempt is one attempt to deploy a project, based on one reading of the cluster's state. If another deploy
// makes that state stale, withStack starts a new attempt.
type deployAttempt struct {
	*deployer
	project *composefile.Project
	stack   *stackState

	site         composefile.Site
	app          *composefile.Application // the project, translated into specs of services and other objects
	orphans      []string                 // the stack's services that the files no longer have, unless they are being pruned
	unchecked    []string                 // see uncheckedData and Application.Doubts
	volumeExists map[string]bool
	request      api.StackDeploy

	// For completeSource.
	source         api.ProjectSource
	differing      []string           // the services that the deploy leaves out, and that may differ from the files
	excludedInputs []api.ProjectInput // of the services that it leaves out

	// holdClaim locks the stack on its first call. It must precede every change to the cluster.
	holdClaim func() error
}

// deploy makes a stack match a compose project.
func (d *deployer) deploy(ctx context.Context, project *composefile.Project, stack *stackState) error {
	a := &deployAttempt{deployer: d, project: project, stack: stack, source: project.Source()}
	if err := a.translateProject(ctx); err != nil {
		return err
	}
	chooseDockerSockets(stack, a.app)
	if err := d.nameSecrets(ctx, a.app); err != nil {
		return err
	}
	a.holdClaim = sync.OnceValue(func() error { return d.claim.hold(ctx, stack, needsOf(a.app)) })

	if err := a.draftRequest(ctx); err != nil {
		return err
	}
	if err := a.checkConflicts(ctx); err != nil {
		return err
	}

	wishes, err := xcopies.Plan(ctx, stack.copies, stack.name, a.app.Copies, stack.nodes)
	if err != nil {
		return err
	}
	a.request.Spec.Schedules = xcopies.Resulting(stack.name, stack.copies.all, wishes)

	images, err := a.pinImages(ctx)
	if err != nil {
		return err
	}

	// Ask the hosts about existing volumes, and about bind-mounted paths that were replaced under running replicas.
	inspections := d.inspectHosts(ctx, stack, a.app)
	a.request.Replaced = replacedData(inspections)
	a.addProjectFiles(ctx, inspections)
	restartReasons := a.addRestarts(inspections)
	reportUnapplied(ctx, stack, a.app, inspections)
	a.checkExclusions()
	if !a.consent.SwitchStorage && !a.limits.NoRecreate {
		a.unchecked = uncheckedData(a.app, inspections)
	}
	a.unchecked = append(a.unchecked, a.app.Doubts...)
	if err := a.checkRefusals(ctx); err != nil {
		return err
	}

	if err := a.bringHome(ctx); err != nil {
		return err
	}
	a.reportSkippedServices(ctx)
	a.completeSource()
	plan, err := d.plan(ctx, stack.name, a.request)
	if err != nil {
		return err
	}
	explainRestarts(plan, restartReasons)
	images.explainSkippedBuilds(plan)
	return a.execute(ctx, plan, images)
}

// translateProject sets a.site and a.app, limited to the services that the command selects.
func (a *deployAttempt) translateProject(ctx context.Context) (err error) {
	a.site, a.app, err = a.translate(ctx, a.project, a.stack)
	if err != nil {
		return err
	}
	if len(a.services) > 0 {
		a.app = a.project.Select(a.app, a.services, a.noDeps)
	}
	if err := a.project.CheckUnset(ctx, a.app, a.site.ExistingData.Running(), a.stack.EnvFileVariables); err != nil {
		return err
	}
	if a.expires > 0 || a.stack.Policy.IsPreview() {
		a.app.Copies = nil
	}

	// A new stack's home is normally the host that the client talks to. Tell the user if it is another.
	isFirstDeploy := len(a.stack.Releases) == 0
	hasUnexpectedHome := a.home == "" && a.site.Home != a.stack.localHostname()
	if isFirstDeploy && hasUnexpectedHome {
		note := "its home is " + a.site.Home + ", as before its removal: --home chooses another host"
		a.app.Notes = append(a.app.Notes, note)
	}
	if a.home != "" && !takesReplicas(a.stack.node(a.home)) {
		a.app.Notes = append(a.app.Notes, "its home "+a.site.Home+" takes no replicas now, so what can run elsewhere does: see minictl node ls")
	}
	if hosts := a.hostsAgainstHome(); len(hosts) > 0 && !isFirstDeploy {
		note := "it stays with its data on " + strings.Join(hosts, ", ") + ". To bring it to " + a.site.Home +
			", run minictl volume move VOLUME " + a.site.Home + ", and then minictl cluster rebalance"
		a.app.Notes = append(a.app.Notes, note)
	}
	return nil
}

// draftRequest fills in a.request as far as possible without the images.
func (a *deployAttempt) draftRequest(ctx context.Context) (err error) {
	release := draftRelease(a.stack, a.app)
	release.StackSite = api.StackSite{
		Home:             a.site.Home,
		Folder:           a.site.Folder,
		HomeIsChosen:     a.home != "" || a.stack.HomeIsChosen,
		FirstHost:        a.stack.FirstHost,
		WritesHostPaths:  a.app.WritesHostPaths,
		Source:           sourceOf(a.project),
		NamedIn:          a.project.NamedIn(),
		EnvFileVariables: a.project.EnvFileVariables(),
		RelativeMounts:   a.app.RelativeMounts,
		GivenAttributes:  a.app.GivenAttributes,
	}
	if a.stack.Current() == nil {
		release.FirstHost = a.site.Host
	}
	a.request = api.StackDeploy{Spec: release, Recreate: a.servicesToRecreate(a.project, a.app), PruneNetworks: a.prune}
	a.request.SkipCopy = a.skipCopy
	a.request.Limits = a.limits
	a.request.Recreate = append(a.request.Recreate, a.servicesToRerun()...)
	a.request.DeclaredNetworks, a.request.DeclaredBuilds = a.declared()
	a.request.NewOverlays = a.app.NewOverlays(func(name string) bool { return a.stack.network(name) != nil })
	a.describeSource(ctx)

	for _, orphan := range orphanedServices(a.stack, a.app) {
		isHook := a.stack.service(orphan).Spec.Labels[api.LabelPreStartOf] != ""
		if a.prune || isHook {
			a.request.Remove = append(a.request.Remove, orphan)
		} else {
			a.orphans = append(a.orphans, orphan)
		}
	}

	a.volumeExists, err = a.existingVolumes(ctx, a.stack, a.app.Volumes)
	if err != nil {
		return err
	}
	a.request.StackData, err = a.describeData(ctx)
	if err != nil {
		return err
	}

	if a.takeover != nil {
		a.takeover.amendRequest(a)
	}

	a.volumeBindings = a.site.ExistingData.VolumeBindings
	a.remains = a.request.Remains

	// No image has been inspected yet, so the images' VOLUME paths are unknown. pinImages names the volumes again.
	namer := a.nameAnonymousVolumes(a.stack, release.Services, nil)
	a.request.UnknownImageServices = namer.UnknownImage
	return nil
}

// declared returns the networks and images that the project regards as its own.
func (a *deployAttempt) declared() (networks, builds []string) {
	for _, n := range a.app.Networks {
		if !n.External {
			networks = append(networks, n.Name)
		}
	}
	for _, b := range a.app.Builds {
		builds = append(builds, b.Image)
	}
	return networks, builds
}

// pinImages builds or pulls the images, and pins the services in a.request to their digests.
func (a *deployAttempt) pinImages(ctx context.Context) (*imageResolver, error) {
	// Keep a copy of the draft, because preflight runs while pinAll rewrites the spec.
	draft := a.request
	draft.Spec = new(*a.request.Spec)

	images := newImageResolver(a.deployer, a.stack)
	images.preflight = sync.OnceValue(func() error {
		if err := a.holdClaim(); err != nil {
			return err
		}
		a.showTarget()
		// A build can take minutes, so first find out whether the daemon would refuse the release anyway.
		return a.checkDraft(ctx, a.stack.name, draft, nil)
	})

	if err := images.pinAll(ctx, a.app, a.request.Spec); err != nil {
		// A refusal concerns the whole stack, and takes precedence over the error of one service.
		if refusal := images.preflight(); refusal != nil {
			return nil, refusal
		}
		return nil, err
	}

	images.addNotes(a.app)

	// For its check that no data is lost, tell the daemon which images are still unavailable, and where running replicas
	// have unnamed volumes, which are removed together with them.
	a.request.UnknownImageServices = images.volumeNamer.UnknownImage
	a.request.EphemeralVolumePaths = images.volumeNamer.Unnamed
	return images, nil
}

// execute prints the plan and, unless this is a dry run, carries it out.
func (a *deployAttempt) execute(ctx context.Context, plan api.StackPlan, images *imageResolver) error {
	a.app.SetSubnetSizes(plan.SubnetSizes)
	resources := a.missingResources(a.stack, a.app, a.volumeExists)
	// The daemon returns a rollout that has ended if it has nothing to do.
	servicesUpToDate := plan.Rollout != nil && plan.Rollout.State.Ended()
	nothingToDo := servicesUpToDate && len(resources) == 0 && len(plan.Schedules) == 0
	nothingToDo = nothingToDo && plan.Lifetime == 0 // every deploy renews a preview
	if !nothingToDo {
		if err := a.holdClaim(); err != nil {
			return err
		}
	}

	if a.project.IgnoreOrphans { // otherwise checkConflicts has made these conflicts an error
		a.console.Warn(renameConflicts(a.stack, a.app, a.orphans))
	}
	a.mounts = slices.DeleteFunc(a.app.Mounts, func(m composefile.Mount) bool { return !m.IsNew && !a.dryRun })
	plan.Notes = slices.Concat(plan.Notes, xcopies.NotesOnEmpty(a.stack.copies.all, plan.Empty, time.Now()), a.project.VariableNotes())
	notes := a.selectNotes(plan)
	if !a.hidePlan {
		a.showPlan(a.stack.name, plan, images.skipped, resources, notes)
		a.console.Warn(a.app.Unapplied)
	}
	a.unappliedCount = len(a.app.Unapplied)
	ctx, err := a.confirmUnapplied(ctx, a.stack.name, a.unchecked)
	if err != nil {
		return err
	}
	ctx, err = a.confirmHazards(ctx, a.request, plan)
	if err != nil || a.dryRun {
		return err
	}
	if nothingToDo {
		const changed = false
		a.showResult(ctx, a.stack, plan.Rollout, changed)
		a.warnOfRisks(ctx, a.request.Spec)
		return nil
	}

	if err := a.createResources(ctx, a.stack, resources); err != nil {
		return err
	}
	return a.submitRelease(ctx, a.stack, a.request, plan)
}

// draftRelease returns a release with the application's services, whose images are not pinned yet.
func draftRelease(stack *stackState, app *composefile.Application) *api.ReleaseSpec {
	release := &api.ReleaseSpec{}
	for _, service := range app.Services {
		spec := stack.withNetworkNames(service.Spec)
		release.Services = append(release.Services, service.Released(spec))
	}
	return release
}

// servicesToRecreate returns the services that --force-recreate and --always-recreate-deps apply to.
func (o options) servicesToRecreate(project *composefile.Project, app *composefile.Application) (names []string) {
	for _, service := range app.Services {
		isNamed := slices.ContainsFunc(o.services, func(arg string) bool { return project.FullName(arg) == service.Spec.Name })
		recreate := o.recreateDeps
		if isNamed || len(o.services) == 0 {
			recreate = o.recreate
		}
		if recreate {
			names = append(names, service.Spec.Name)
		}
	}
	return names
}

// needsOf returns the images and volumes that an application uses, which must not be pruned during the deploy.
func needsOf(app *composefile.Application) (needs api.DeployNeeds) {
	for _, b := range app.Builds {
		needs.Images = append(needs.Images, b.Image)
	}

	for _, service := range app.Services {
		container := service.Spec.TaskTemplate.ContainerSpec
		needs.Images = append(needs.Images, container.Image)
		for _, m := range container.Mounts {
			if m.Type == mount.TypeVolume {
				needs.Volumes = append(needs.Volumes, m.Source)
			}
		}
	}
	return needs
}

// orphanedServices returns the sorted names of the stack's services that the compose files no longer define.
func orphanedServices(stack *stackState, app *composefile.Application) (names []string) {
	for _, service := range stack.ownServices() {
		name := service.Spec.Name
		isSelected := slices.ContainsFunc(app.Services, func(s composefile.Service) bool { return s.Spec.Name == name })
		if !isSelected && !slices.Contains(app.Inactive, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
