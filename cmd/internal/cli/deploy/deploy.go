package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// options are the flags that do not concern the files.
type options struct {
	dryRun, prune, noBuild, withAuth bool
	forceBuild                       bool
	switchStorage, renewAnonymous    bool
	pull, home                       string
	timeout                          time.Duration

	services, scale                []string // as typed
	noDeps, recreate, recreateDeps bool

	returnWhenReady bool // return once the replicas are ready
	plainProgress   bool // no live lines
}

// deployer is one run of deploy or stack rollback.
type deployer struct {
	options
	console    *console.Console
	client     *client.Client
	cluster    *clusterapi.Client
	prefetched map[string]func() (*stackState, error) // the reads that have begun before the files were loaded, by stack

	boundVolumes    []composefile.Bound
	remains         map[string]api.Remains // by host
	scheduleChanges []xcopies.Change       // a rollback has none
	claim           *claim

	unappliedCount int                 // how many warnings have said what stays different from the files
	deployed       []swarm.ServiceSpec // once the stack runs
}

func newDeployer(c *console.Console, o options) (*deployer, error) {
	cl, err := c.Client()
	if err != nil {
		return nil, err
	}
	return &deployer{options: o, console: c, client: cl, cluster: clusterapi.NewPoller(cl)}, nil
}

// deploy makes a stack what a project says.
func (d *deployer) deploy(ctx context.Context, project *composefile.Project, s *stackState) error {
	site, err := d.resolveSite(project, s)
	if err != nil {
		return err
	}
	app, err := project.Application(site)
	if err != nil {
		return err
	}
	if len(d.services) > 0 {
		app = project.Select(app, d.services, d.noDeps)
	}
	if len(s.Releases) == 0 && d.home == "" && site.Home != s.node(s.localNodeID).Description.Hostname {
		app.Notes = append(app.Notes, "its home is "+site.Home+", where it has data from before: --home chooses another host")
	}

	orphans := orphanedServices(s, app)
	req := api.StackDeploy{Spec: draftRelease(s, app), Recreate: d.servicesToRecreate(project, app), PruneNetworks: d.prune}
	req.Spec.StackSite = api.StackSite{Home: site.Home, Folder: site.Folder, WritesHome: app.WritesHome, Source: clientHostname() + ":" + project.Dir}
	if d.prune {
		req.Remove, orphans = orphans, nil
	}

	volumes, err := d.existingVolumes(ctx, s, app.Volumes)
	if err != nil {
		return err
	}

	if req.StackData, err = d.describeData(ctx, project, s, app, req.Spec.StackSite, volumes); err != nil {
		return err
	}
	d.boundVolumes, d.remains = site.Had.Bound, req.Remains
	req.Unsure = d.nameAnonymousVolumes(s, req.Spec.Services, nil).UnknownImage

	found := findConflicts(s, app, volumes, req.Remains)
	if !project.IgnoreOrphans { // else other files may have them
		found = append(found, renameConflicts(s, app, orphans)...)
	}
	unencrypted, err := d.encryptionConflicts(ctx, s, app)
	if err != nil {
		return err
	}

	draft := req
	draft.Spec = new(*req.Spec)
	if found = append(found, unencrypted...); len(found) > 0 {
		return d.checkDraft(ctx, s.name, draft, found)
	}
	hold := sync.OnceValue(func() error { return d.claim.hold(ctx, s, needsOf(app)) })

	if d.scheduleChanges, err = xcopies.Plan(ctx, s.copies, s.name, project.Copies, s.nodes); err != nil {
		return err
	}

	images := newImageResolver(d, s)
	images.preflight = sync.OnceValue(func() error {
		if err := hold(); err != nil {
			return err
		}
		return d.checkDraft(ctx, s.name, draft, nil) // a build may take minutes
	})
	if err := images.pinAll(ctx, app, req.Spec); err != nil {
		return cmp.Or(images.preflight(), err) // a refusal concerns no one service, and comes before their errors
	}
	images.addNotes(app)

	surveys := d.inspectHosts(ctx, s, app)
	req.Unsure, req.Unkept, req.Replaced = images.volumeNamer.UnknownImage, images.volumeNamer.Unnamed, replacedDataDirs(surveys)

	plan, err := d.plan(ctx, s.name, req)
	if err != nil {
		return err
	}

	if err := d.reportExcludedServices(ctx, project, site, s, app); err != nil {
		app.Omit("cannot tell whether the services that this deploy leaves out are as in the files: %s", apierror.Sentence(err))
	}
	if len(orphans) > 0 && !project.IgnoreOrphans {
		app.Omit("the files no longer have %s: --prune removes them", strings.Join(orphans, ", "))
	}
	reportUnapplied(s, app, plan, surveys)

	resources := d.missingResources(s, app, volumes)
	idle := plan.Rollout != nil && plan.Rollout.State.Ended() && len(resources)+len(d.scheduleChanges) == 0
	if !idle {
		if err := hold(); err != nil {
			return err
		}
	}

	if project.IgnoreOrphans {
		d.console.Warn(renameConflicts(s, app, orphans))
	}
	d.showPlan(s.name, plan, images.skipped, resources, app.NotesOn(append(changedNoteSubjects(s, req.Spec, plan), images.withNewHealthcheck...)))
	d.console.Warn(app.Unapplied)
	d.unappliedCount = len(app.Unapplied)
	if d.dryRun {
		return nil
	}
	if idle {
		return d.showResult(ctx, s, plan.Rollout, false)
	}

	if err := d.changeCopies(ctx, false); err != nil {
		return err
	}
	for _, r := range resources {
		if err := r.create(ctx); err != nil {
			return err
		}
	}

	req.Commit = gitCommit(ctx, project.Dir)
	return d.submitRelease(ctx, s, req, plan)
}

// draftRelease returns an application's release before its images are known.
func draftRelease(s *stackState, app *composefile.Application) *api.ReleaseSpec {
	r := &api.ReleaseSpec{}
	for _, v := range app.Services {
		r.Services = append(r.Services, api.ReleaseService{Spec: s.withNetworkNames(v.Spec), DependsOn: v.DependsOn})
	}
	return r
}

// servicesToRecreate returns the services that get new replicas because the flags say so.
func (o options) servicesToRecreate(project *composefile.Project, app *composefile.Application) (names []string) {
	for _, v := range app.Services {
		named := len(o.services) == 0 || slices.ContainsFunc(o.services, func(name string) bool { return project.FullName(name) == v.Spec.Name })
		if named && o.recreate || !named && o.recreateDeps {
			names = append(names, v.Spec.Name)
		}
	}
	return names
}

// needsOf returns the images and volumes that an application names.
func needsOf(app *composefile.Application) (n api.DeployNeeds) {
	for _, b := range app.Builds {
		n.Images = append(n.Images, b.Image)
	}

	for _, v := range app.Services {
		c := v.Spec.TaskTemplate.ContainerSpec
		n.Images = append(n.Images, c.Image)
		for _, m := range c.Mounts {
			if m.Type == mount.TypeVolume {
				n.Volumes = append(n.Volumes, m.Source)
			}
		}
	}
	return n
}

// checkDraft lists all that keeps a release from being deployed whose images are not known yet. found is what the client knows.
func (d *deployer) checkDraft(ctx context.Context, stack string, req api.StackDeploy, found []string) error {
	req.DryRun = true
	plan, err := d.cluster.StackDeploy(ctx, stack, req)
	if found = append(found, plan.Refusals...); err == nil && len(found) > 0 {
		err = errors.New(api.Refused(stack, found))
	}
	return err
}

// encryptionConflicts refuses the networks that ask for encryption in a cluster that has none.
func (d *deployer) encryptionConflicts(ctx context.Context, s *stackState, app *composefile.Application) ([]string, error) {
	names := encryptedNetworks(s, app)
	if len(names) == 0 {
		return nil, nil
	}

	status, err := d.cluster.Status(ctx)
	if err != nil || status.Encryption == "on" {
		return nil, err
	}
	return []string{"the cluster is not encrypted, as " + strings.Join(names, ", ") + " must be: minictl cluster update --encrypt"}, nil
}

// orphanedServices returns the names of the stack's services that an application does not know.
func orphanedServices(s *stackState, app *composefile.Application) (names []string) {
	for _, v := range s.ownServices() {
		known := slices.ContainsFunc(app.Services, func(want composefile.Service) bool { return want.Spec.Name == v.Spec.Name })
		if !known && !slices.Contains(app.Inactive, v.Spec.Name) {
			names = append(names, v.Spec.Name)
		}
	}
	slices.Sort(names)
	return names
}

// rollback takes a stack back to a release, or for 0 to the one before its last.
func (d *deployer) rollback(ctx context.Context, s *stackState, to int) error {
	if err := d.claim.hold(ctx, s, api.DeployNeeds{}); err != nil {
		return err
	}

	req := api.StackDeploy{To: to, StackData: api.StackData{SwitchStorage: d.switchStorage}}
	plan, err := d.plan(ctx, s.name, req)
	if err != nil {
		return err
	}

	if d.showPlan(s.name, plan, nil, nil, nil); d.dryRun {
		return nil
	}
	return d.submitRelease(ctx, s, req, plan)
}

// plan returns what the daemon would do with a request, or its refusal. It lets a rollout end that is about to.
func (d *deployer) plan(ctx context.Context, stack string, req api.StackDeploy) (api.StackPlan, error) {
	req.DryRun, req.Timeout = true, d.timeout
	for {
		plan, err := d.cluster.StackDeploy(ctx, stack, req)
		switch {
		case err != nil:
			return plan, err
		case len(plan.Refusals) > 0:
			return plan, errors.New(api.Refused(stack, plan.Refusals))
		case plan.Behind == nil || d.dryRun:
			return plan, nil
		}

		fmt.Fprintf(d.console.Err, "Waiting until release %d of %s is verified\n", plan.Behind.Release, stack)
		if _, err := d.pollRollout(ctx, stack, plan.Behind, func(r *api.StackRollout) bool { return r.State.Ended() || !r.Ready }); err != nil {
			return plan, err
		}
	}
}

// submitRelease hands a submitRelease to the cluster, and watches its rollout.
func (d *deployer) submitRelease(ctx context.Context, s *stackState, req api.StackDeploy, planned api.StackPlan) (err error) {
	req.Token, req.Author, req.Timeout = d.claim.request.Token, currentAuthor(), d.timeout
	if req.Auth, err = d.registryAuth(planned); err != nil {
		return err
	}

	plan, err := d.cluster.StackDeploy(ctx, s.name, req)
	if err != nil {
		return err
	}
	r, err := d.watchRollout(ctx, s.name, plan.Rollout)
	if err != nil {
		return err
	}

	if err := d.changeCopies(ctx, true); err != nil {
		return err
	}
	if r.Error != "" {
		return errors.New(r.Error + "\nthis command has not touched what failed, so nothing was rolled back")
	}
	return d.showResult(ctx, s, r, hasChanges(plan) || len(d.scheduleChanges) > 0 || s.Rollout != nil && !s.Rollout.State.Ended())
}

// registryAuth returns those for the images of a plan, if the hosts are to have them.
func (d *deployer) registryAuth(plan api.StackPlan) (auth map[string]string, err error) {
	auth = map[string]string{}
	for _, st := range plan.Steps {
		if !d.withAuth || st.Action == api.ActionKeep || st.Action == api.ActionRemove {
			continue
		}
		if auth[st.Service], err = command.RetrieveAuthTokenFromImage(d.console.Usable(), st.Image); err != nil {
			return nil, err
		}
	}
	return auth, nil
}

// changeCopies sets the schedules of copies, or ends them. Ending waits for success, because a deploy that fails is rolled back.
func (d *deployer) changeCopies(ctx context.Context, ending bool) error {
	for _, c := range d.scheduleChanges {
		if c.Ends() != ending {
			continue
		}
		if err := c.Apply(ctx, d.cluster); err != nil {
			return err
		}
	}
	return nil
}

// showResult says that the stack runs, and where it answers.
func (d *deployer) showResult(ctx context.Context, s *stackState, r *api.StackRollout, changed bool) error {
	if was := s.Current(); r.State.Ended() || was != nil && was.Number == r.Release { // one that is repeated has succeeded before
		fmt.Fprintln(d.console.Out, resultMessage(s.name, changed, d.unappliedCount))
	} else {
		fmt.Fprintf(d.console.Out, "%s is running. The cluster is still verifying release %d, and rolls it back if a replica fails.%s\n",
			s.name, r.Release, unappliedReminder(d.unappliedCount))
	}

	if changed && d.refresh(ctx, s) != nil {
		return nil // the deploy has succeeded all the same
	}
	for _, v := range s.ownServices() {
		d.deployed = append(d.deployed, v.Spec)
	}
	d.showAddresses(s)
	d.console.Warn(taskWarnings(s))
	return nil
}
