package transfer_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// This file has the walk's steps that edit the compose file, or act on its project. The client's own check of renamed services is
// left out, as with docker's client.

const withPrune, withoutPrune = true, false

var intervals = []time.Duration{20 * time.Second, 24 * time.Hour, 24 * time.Hour}

type composeFile struct {
	project, program string
	service          string // of the database; empty if the file lacks it
	version          int
	hasBackup        bool
	web              string        // the image of a service without data, if any
	every            time.Duration // 0 leaves out x-copies
	keep             int
}

type release struct {
	number int
	file   composeFile
}

func (f composeFile) String() string {
	const common = "restart: always, deploy: {update_config: {monitor: 1s}}"
	var services []string
	if f.service != "" {
		services = append(services, fmt.Sprintf("%s: {image: 'db:%d', command: %s -D /data, volumes: ['data:/data'], %s}",
			f.service, f.version, f.program, common))
	}
	if f.hasBackup {
		services = append(services, "backup: {image: 'db:0', command: dump, volumes: ['data:/data'], "+common+"}")
	}
	if f.web != "" {
		services = append(services, fmt.Sprintf("web: {image: %s, command: web, %s}", f.web, common))
	}

	var copies string
	if f.every != 0 && f.keep != 0 {
		copies = fmt.Sprintf("x-copies: {every: %s, keep: %d}", f.every, f.keep)
	} else if f.every != 0 {
		copies = fmt.Sprintf("x-copies: {every: %s}", f.every)
	}
	return fmt.Sprintf("{name: %s, services: {%s}, volumes: {data: {name: data, %s}}}", f.project, strings.Join(services, ", "), copies)
}

func (w *walk) servicesOf(project string) []swarm.Service {
	all, err := w.leader().stacks.Services.ServiceList(w.t.Context(), api.Filters{"label": {api.LabelStack + "=" + project: true}}, false)
	w.must(err)
	return all
}

// request does the client's part of a deploy.
func (w *walk) request(f composeFile, prune bool) (api.StackDeploy, error) {
	ctx, d := w.t.Context(), w.leader()
	w.must(os.WriteFile(w.dir+"/compose.yaml", []byte(f.String()), 0o600))
	project, err := composefile.Load(ctx, composefile.Options{Dir: w.dir})
	w.must(err)
	app, err := project.Application(composefile.Site{Home: d.host.name})
	w.must(err)

	req := api.StackDeploy{Spec: &api.ReleaseSpec{}}
	for _, s := range app.Services {
		s.Spec.TaskTemplate.Networks = nil
		req.Spec.Services = append(req.Spec.Services, api.ReleaseService{Spec: s.Spec})
	}
	for _, old := range w.servicesOf(f.project) {
		if prune && !slices.ContainsFunc(app.Services, func(s composefile.Service) bool { return s.Spec.Name == old.Spec.Name }) {
			req.Remove = append(req.Remove, old.Spec.Name)
		}
	}

	status, err := d.copies.VolumeCopyStatus(ctx)
	w.must(err)
	changes, err := xcopies.Plan(ctx, d.copies, f.project, app.Copies, nil)
	req.Spec.Schedules = xcopies.Resulting(f.project, status, changes)
	return req, err
}

// submit waits for a release's rollout, and returns the notes and warnings that the user sees.
func (d *daemon) submit(project string, req api.StackDeploy) (notes []string, err error) {
	req.Token = "token"
	req.Timeout = 30 * time.Second
	if _, err := d.stacks.StackClaim(d.ctx, project, api.StackClaim{Token: req.Token, Holder: "the user"}); err != nil {
		return nil, err
	}
	defer func() { _ = d.stacks.StackUnclaim(d.ctx, project, req.Token) }()
	plan, err := d.stacks.StackDeploy(d.ctx, project, req)
	if err != nil {
		return nil, err
	}

	rollout := plan.Rollout
	for began := time.Now(); !rollout.State.Ended(); {
		if time.Since(began) > 4*req.Timeout {
			d.t.Errorf("the rollout does not end: %+v", rollout)
			break
		}
		// A client outlasts a restart of the daemon.
		wait.Sleep(d.t.Context(), time.Second)
		stack, err := d.stacks.StackInspect(d.t.Context(), project)
		if err != nil || stack.Rollout == nil {
			return nil, errors.Join(errors.New("the rollout is gone"), err)
		}
		rollout = stack.Rollout
	}
	if rollout.State != api.ReleaseDeployed {
		err = fmt.Errorf("%s: %s", rollout.State, rollout.Error)
	}
	return append(plan.Notes, rollout.Warnings...), err
}

// release applies a request that leads to the services of a file.
func (w *walk) release(f composeFile, req api.StackDeploy) error {
	w.notes = ""
	err := w.withCrash(func(d *daemon) error {
		notes, err := d.submit(f.project, req)
		w.notes += strings.Join(notes, "\n")
		return err
	})
	if err != nil {
		w.logf("it has failed: %v", err)
		return err
	}
	if f.service == "" {
		return nil
	}

	stack, err := w.leader().stacks.StackInspect(w.t.Context(), f.project)
	w.must(err)
	w.releases[f.project] = append(w.releases[f.project], release{number: stack.Current().Number, file: f})
	w.file = f
	if f.every != 0 {
		w.askedBy = f.project
	} else if w.askedBy == f.project {
		w.askedBy = ""
	}
	return nil
}

func (w *walk) deploy(f composeFile, prune bool) error {
	w.logf("deploy, prune %t: %s", prune, f)
	req, err := w.request(f, prune)
	if err != nil {
		w.logf("it is refused: %v", err)
		return err
	}
	return w.release(f, req)
}

func (w *walk) wantReleaseCopy() {
	isOfRelease := func(c api.VolumeCopy) bool { return c.Reason == api.CopyRelease && w.rowsIn(c).rows == w.rows }
	if w.askedBy != "" && !slices.ContainsFunc(w.listCopies(), isOfRelease) {
		w.t.Fatal("the release has changed the server without a copy")
	}
}

func (w *walk) wantNoteOnData() {
	if !strings.Contains(w.notes, "not rolled back") {
		w.t.Fatalf("the rollback does not say that the data has moved on: %q", w.notes)
	}
}

func (w *walk) upgrade() {
	f := w.file
	f.version = w.serial
	w.succeed(w.deploy(f, withPrune))
	w.wantReleaseCopy()
}

func (w *walk) failToUpgrade() {
	f := w.file
	f.version = w.serial
	f.web = "crashing"
	f.every = oneOf(w, 0, f.every)
	if w.deploy(f, withPrune) == nil {
		w.t.Fatal("a release with a crashing service has succeeded")
	}
	w.wantReleaseCopy()

	image := fmt.Sprint("db:", f.version)
	if !w.hasStarted(image) {
		w.wantNoteOnData()
		return
	}
	hasImage := func(s swarm.Service) bool { return s.Spec.TaskTemplate.ContainerSpec.Image == image }
	isKept := slices.ContainsFunc(w.servicesOf(f.project), hasImage)
	if !isKept || !strings.Contains(w.notes, "keeps the image "+image) {
		w.t.Fatalf("the database has run on %s, keeps it: %t, and the rollback says: %q", image, isKept, w.notes)
	}
	w.file.version = f.version
}

// hasStarted reports whether a task has become ready on an image.
func (w *walk) hasStarted(image string) bool {
	tasks, err := object.Tasks(w.t.Context(), w.store, store.ReadLocal)
	w.must(err)
	return slices.ContainsFunc(tasks, func(t *object.Task) bool { return t.Spec.ContainerSpec.Image == image && !t.Status.Started.IsZero() })
}

func (w *walk) renameService() {
	f := w.file
	f.service = fmt.Sprint("db", w.serial)
	f.version = oneOf(w, f.version, w.serial)
	if oneOf(w, true, false) && w.deploy(f, withoutPrune) == nil {
		w.t.Fatal("the renamed service is deployed beside its former self")
	}
	w.succeed(w.deploy(f, withPrune))
}

func (w *walk) renameProject() {
	f := w.file
	f.project = fmt.Sprint("shop", w.serial)
	f.every = oneOf(w, 0, f.every)
	if w.deploy(f, withPrune) == nil {
		w.t.Fatal("the renamed project is deployed beside its former self")
	}
	w.down(w.file.project)

	err := w.deploy(f, withPrune)
	if err != nil && w.hasLeftover && strings.Contains(err.Error(), "the copies may differ") {
		// A new service must not guess which of two unrelated volumes is meant.
		w.repairHosts()
		for _, h := range w.hostsWhere(func(h *host) bool { return h != w.home }) {
			w.removeLeftover(h)
		}
		err = w.deploy(f, withPrune)
	}
	w.succeed(err)
}

// dropDatabase deploys the wrong file. If that removes the database, the user rolls back.
func (w *walk) dropDatabase() {
	prune := oneOf(w, withPrune, withoutPrune)
	w.succeed(w.deploy(composeFile{project: w.file.project, web: "web"}, prune))
	if prune {
		w.pruneVolumes()
		all := w.releases[w.file.project]
		w.rollBackTo(all[len(all)-1])
	}
}

func (w *walk) editCopies() {
	f := w.file
	f.every = oneOf(w, 0, oneOf(w, intervals...), oneOf(w, intervals...))
	f.keep = oneOf(w, 0, 1, 2)
	w.succeed(w.deploy(f, withPrune))
}

func (w *walk) toggleBackupService() {
	f := w.file
	f.hasBackup = !f.hasBackup
	w.succeed(w.deploy(f, withPrune))
}

func (w *walk) rollBack() {
	all := w.releases[w.file.project]
	target := oneOf(w, all[max(0, len(all)-3):]...)
	isOtherVersion := target.file.version != w.file.version
	w.rollBackTo(target)
	if isOtherVersion {
		w.wantNoteOnData()
	}
}

func (w *walk) rollBackTo(r release) {
	w.logf("roll back to %d", r.number)
	w.succeed(w.release(r.file, api.StackDeploy{To: r.number}))
}

func (w *walk) down(project string) {
	w.logf("down %s", project)
	d := w.manager()
	w.succeed(d.stacks.StackRemove(d.ctx, project, false))
	for _, s := range w.servicesOf(project) {
		w.succeed(d.control.ServiceRemove(d.ctx, s.ID))
	}
	changes, err := xcopies.Plan(d.ctx, d.copies, project, nil, nil)
	w.succeed(err)
	for _, change := range changes {
		w.succeed(change.Apply(d.ctx, d.copies))
	}

	delete(w.releases, project)
	if w.askedBy == project {
		w.askedBy = ""
	}
}

func (w *walk) downAndUp() {
	w.down(w.file.project)
	oneOf(w, func() {}, w.copyByHand, w.restoreSome, w.move, w.removeData)()
	w.succeed(w.deploy(w.file, withPrune))
}

// removeData is the rest of down -v.
func (w *walk) removeData() {
	w.repairHosts()
	w.logf("remove the volumes")
	for _, h := range w.hosts {
		w.eventually(time.Minute, func() error {
			return h.daemon.volumes.Commands.VolumeRemove(w.t.Context(), "data", true)
		})
	}
	w.succeed(w.manager().stacks.StackRemove(w.t.Context(), w.file.project, true))
	w.pass(time.Second)
	w.keepLastCopy(lastBeforeLoss)
	w.replaceRows("")
}

func (w *walk) composeRun() {
	d := w.home.daemon
	program := oneOf(w, w.file.program, "client")
	w.logf("compose run %s", program)
	labels := map[string]string{api.LabelComposeOneOff: "True", api.LabelComposeProject: w.file.project}
	created, err := d.ContainerCreate(d.ctx, fmt.Sprint("one-off", w.serial), api.CreateOptions{}, container.CreateRequest{
		Config:     &container.Config{Image: fmt.Sprint("db:", w.file.version), Cmd: []string{program, "-D", "/data"}, Labels: labels},
		HostConfig: &container.HostConfig{Binds: []string{"data:/data"}},
	})
	w.succeed(err)

	err = d.ContainerStartOn(d.ctx, created.ID, volume.MountRequirements{})
	if program == "client" {
		w.succeed(err)
	}
	w.succeed(d.ContainerRemove(d.ctx, created.ID, true, false))
}
