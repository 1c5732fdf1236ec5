package main

import (
	"context"
	_ "embed"
	"maps"
	"strings"
	"text/template"
	"time"
)

// The operations in this file edit the stack's file, or act on the stack as a whole.

//go:embed stack.yml
var stackTemplate string

// stackFile is what the operator edits in stack.yml.
type stackFile struct {
	Name              string // of the project; empty for `stack deploy`
	DB                string // the service's name; empty leaves out the volume's users
	DBImage, WebImage string
	Backups, Webs     int
	Copies            copySchedule
	NoPorts           bool // for the database
	Broken            bool // adds a service that fails after the database has started
}

// secondServer is in the message of a host that refuses to start one.
const secondServer = "a second PostgreSQL"

// newFile builds new versions, and returns the file that has them.
func (w *world) newFile(ctx context.Context, s step) stackFile {
	w.want(backup, 0)
	return stackFile{
		Name: w.project, DB: w.shortName(db), DBImage: w.newDB(ctx, s), WebImage: w.newWeb(ctx),
		Backups: w.replicas[backup], Webs: w.replicas[web], Copies: w.copies,
	}
}

// withFile returns a command that reads the file from its input.
func (w *world) withFile(ctx context.Context, s step, file stackFile, args ...string) func() error {
	var text strings.Builder
	w.must(template.Must(template.New("stack.yml").Parse(stackTemplate)).Execute(&text, file))
	return func() error { return w.hosts[s.host].pipe(ctx, text.String(), args...) }
}

// release returns the `minictl deploy` of a file. Like compose, that takes the image which the host has, so web's is pulled first.
func (w *world) release(ctx context.Context, s step, file stackFile) func() error {
	w.insist(ctx, w.command(ctx, s, "pull", file.WebImage))
	return w.withFile(ctx, s, file, "deploy", "--prune", "-f", "-")
}

// newStack builds new versions and returns the command that deploys them.
func (w *world) newStack(ctx context.Context, s step) func() error {
	file := w.newFile(ctx, s)
	if s.compose {
		return w.release(ctx, s, file)
	}

	file.Name = ""
	return w.withFile(ctx, s, file, "stack", "deploy", "--detach", "--prune", "-c", "-", w.project)
}

func (w *world) compose(ctx context.Context, s step, args ...string) func() error {
	return w.command(ctx, s, append([]string{"compose", "-p", w.project}, args...)...)
}

// mustRefuse fails the test unless a command has failed for the given reason.
func (w *world) mustRefuse(err error, reason string) {
	if err == nil || !strings.Contains(err.Error(), reason) {
		w.tb.Fatalf("want an error with %q, got: %v", reason, err)
	}
}

// deploy deploys the stack with new versions.
func (w *world) deploy(ctx context.Context, s step) { w.disturb(ctx, s, w.newStack(ctx, s)) }

// redeploy removes the stack first.
func (w *world) redeploy(ctx context.Context, s step) {
	deploy := w.newStack(ctx, s)
	w.seen.stopped.Store(true)
	if err := w.command(ctx, s, "stack", "rm", w.project)(); err != nil {
		w.logf("  %v", err) // what is left is updated
	}
	w.disturb(ctx, s, deploy)
}

// rename gives the database's service another name. It keeps the volume.
func (w *world) rename(ctx context.Context, s step) {
	isAmbiguous := w.backups == 0 && len(w.leftovers) > 0 // nothing tells a new service which of the volumes is meant
	s.compose = s.compose && !isAmbiguous
	w.renamed = !w.renamed
	w.deploy(ctx, s)

	if isAmbiguous {
		w.insist(ctx, w.command(ctx, s, "service", "bind", w.name(db), w.data.Name()))
	}
}

// addName deploys the database under another project's name while it runs, and insists. It has no port and no x-copies, whose conflicts
// would hide that of the data. During the faults both services compete for the volume.
func (w *world) addName(ctx context.Context, s step) {
	running := w.versions[db]
	file := stackFile{Name: "twin", DB: w.shortName(db), DBImage: w.newDB(ctx, s), WebImage: w.webImage(), NoPorts: true}
	w.mustRefuse(w.withFile(ctx, s, file, "deploy", "-f", "-", file.DB)(), "--confirm "+w.project)
	w.mustRefuse(w.withFile(ctx, s, file, "deploy", "--confirm", w.project, "-f", "-", file.DB)(), secondServer)
	w.disturb(ctx, s, func() error { return nil })

	w.want(db, running)
	w.insist(ctx, w.command(ctx, s, "compose", "-p", file.Name, "down"))
}

// renameProject removes the stack and deploys it under its other name, as the error of addName advises.
func (w *world) renameProject(ctx context.Context, s step) {
	w.clearAll(ctx)
	w.seen.stopped.Store(true)
	w.insist(ctx, w.command(ctx, s, "stack", "rm", w.project))

	if w.project == stack {
		w.project = renamedStack
	} else {
		w.project = stack
	}
	w.deploy(ctx, s)
}

func (w *world) clearAll(ctx context.Context) {
	for _, h := range w.others(w.data) {
		w.clear(ctx, h)
	}
}

// composeRun runs the database's service once more. That must be refused with its own command, and work with a client's.
func (w *world) composeRun(ctx context.Context, s step) {
	name := w.shortName(db)
	w.mustRefuse(w.compose(ctx, s, "run", "--detach", "--rm", name)(), secondServer)
	w.disturb(ctx, s, w.compose(ctx, s, "run", "--rm", "-T", "--env", "PROOF_SERVICE=", name, "pg_isready", "-h", name))
}

func (w *world) stopStart(ctx context.Context, s step) {
	w.seen.stopped.Store(true)
	w.insist(ctx, w.compose(ctx, s, "stop"))
	w.disturb(ctx, s, w.compose(ctx, s, "start"))
}

// downUp takes a copy while the stack is down, as a careful operator does.
func (w *world) downUp(ctx context.Context, s step) {
	w.seen.stopped.Store(true)
	w.disturb(ctx, s, w.compose(ctx, s, "down"))
	w.insist(ctx, w.command(ctx, s, "volume", "copy", "--from", w.data.Name(), volume))
	w.insist(ctx, w.release(ctx, s, w.newFile(ctx, s)))
}

// downVolumes removes the volume by mistake, and restores it before the next deploy.
func (w *world) downVolumes(ctx context.Context, s step) {
	c := w.someCopy(ctx, s)
	w.clearAll(ctx)
	w.seen.stopped.Store(true)
	w.insist(ctx, w.compose(ctx, s, "down", "--volumes"))

	w.restoreCopy(ctx, s, c, "--to", w.data.Name())
	w.insist(ctx, w.newStack(ctx, s))
}

// editCopies removes x-copies or names a host in it, and then gives it other values.
func (w *world) editCopies(ctx context.Context, s step) {
	next := w.otherSchedule()
	w.copies = copySchedule{}
	if s.choice < 2 {
		w.copies = copySchedule{Every: 15 * time.Minute, To: w.other(s).Name()}
	}
	w.insist(ctx, w.newStack(ctx, s))
	w.settle(ctx)
	w.insist(ctx, func() error {
		_, err := w.copyStatus(ctx, s)
		return err
	})

	w.copies = next
	w.deploy(ctx, s)
}

// otherSchedule alternates between a schedule whose copies overlap with the steps, and one whose interval never helps.
func (w *world) otherSchedule() copySchedule {
	if w.copies.Every == time.Hour {
		return copySchedule{Every: 20 * time.Second, Keep: 2}
	}
	return copySchedule{Every: time.Hour}
}

// goodRelease makes a release to go back to. It returns its number, and a function that makes it the goal again.
func (w *world) goodRelease(ctx context.Context, s step) (number string, wantAgain func()) {
	w.insist(ctx, w.release(ctx, s, w.newFile(ctx, s)))
	w.settle(ctx)

	number, _, _ = strings.Cut(w.hosts[s.host].MustMinictl("stack", "history", "--format", "{{.Release}}", w.project), "\n")
	versions := maps.Clone(w.versions)
	return number, func() {
		for service, version := range versions {
			w.want(service, version)
		}
	}
}

// stackRollback takes back a release with new versions and another schedule.
func (w *world) stackRollback(ctx context.Context, s step) {
	w.undoEdit(ctx, s, func(file *stackFile) { file.Copies = w.otherSchedule() })
}

// dropDB takes back a release that has pruned the database and its schedule.
func (w *world) dropDB(ctx context.Context, s step) {
	w.undoEdit(ctx, s, func(file *stackFile) {
		w.seen.stopped.Store(true)
		file.DB = ""
		file.Copies = copySchedule{}
	})
}

func (w *world) undoEdit(ctx context.Context, s step, edit func(*stackFile)) {
	number, wantAgain := w.goodRelease(ctx, s)
	file := w.newFile(ctx, s)
	edit(&file)
	w.insist(ctx, w.release(ctx, s, file))

	wantAgain()
	w.disturb(ctx, s, w.command(ctx, s, "stack", "rollback", "--to", number, w.project))
}

// badDeploy leaves the rollback to minictl, after the database has been replaced. The database keeps its new image, since the earlier
// one might be unable to read the data.
func (w *world) badDeploy(ctx context.Context, s step) {
	_, wantAgain := w.goodRelease(ctx, s)
	file := w.newFile(ctx, s)
	file.Broken = true
	file.Copies = w.otherSchedule()
	w.mustRefuse(w.release(ctx, s, file)(), "was rolled back")

	kept := w.versions[db]
	wantAgain()
	w.want(db, kept)
	w.disturb(ctx, s, func() error { return nil })
}
