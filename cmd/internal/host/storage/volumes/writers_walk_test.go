package volumes

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/seeds"
)

var walkSeeds = flag.Int("seeds", 150, "how many random walks to take")

// product is a server as its image has it.
type product struct {
	program, dataDir string
	env              []string
	openFile         string        // in dataDir
	longestStart     time.Duration // until it uses dataDir
	exclusive        bool
}

var products = []product{
	{"postgres", "/var/lib/postgresql/data", []string{"PGDATA=/var/lib/postgresql/data"}, "pg_wal/1", time.Minute, true},
	{"mariadbd", "/var/lib/mysql", nil, "ibdata1", time.Minute, true},
	{"mongod", "/data/db", nil, "WiredTiger.wt", time.Minute, true},
	{"redis-server", "/data", nil, "", time.Minute, false},
	{"ledgerd", "/srv/ledger", nil, "ledger.db", writers.StartupTime, false},
}

// composeFile is what the user edits. It has one service.
type composeFile struct {
	project, service, image string
	command                 []string
	data                    string // which data it means
	source                  string // how it spells that; %s stands for data
	consents                bool
}

// actor is a container, with the truth about it that the guard has to find out.
type actor struct {
	composeFile
	spec     *container.Spec
	group    string // its service, or "" if it was run by hand
	isServer bool
	admitted bool
	pid      int
	started  time.Time
	ready    time.Time
}

// walk is one host, on which a user edits a file and types commands.
type walk struct {
	product
	t      *testing.T
	rand   *rand.Rand
	dir    string
	v      *Volumes
	file   composeFile
	actors []*actor
	serial int
	steps  []string
}

// Whatever a user does, no two servers run on the same data without consent, and every other container gets to run.
func TestNoSecondServerInRandomWalk(t *testing.T) {
	dir := t.TempDir()
	v := open(t, dir)
	must(t, os.Symlink(".", dir+"/link"))
	for _, data := range []string{"one", "two"} {
		must(t, os.MkdirAll(dir+"/"+data, 0o700))
		createWith(t, v, data, "none", dir+"/"+data, "bind")
	}
	for _, p := range products {
		bin := dir + "/" + p.program + "/bin"
		entrypoint := "#!/bin/sh\ncase $1 in -*) set -- " + p.program + ` "$@";; esac; exec "$@"`
		must(t, os.MkdirAll(bin, 0o700), os.WriteFile(bin+"/entry", []byte(entrypoint), 0o700))
		must(t, os.WriteFile(bin+"/start", []byte("#!/bin/sh\nexec gosu db "+p.program), 0o700))
	}

	for _, seed := range seeds.Range(t, *walkSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &walk{t: t, rand: rand.New(rand.NewPCG(seed, 0)), dir: dir, v: v}
				w.run()
			})
		})
	}
}

func pick[T any](w *walk, choices ...T) T { return choices[w.rand.IntN(len(choices))] }

func (w *walk) run() {
	w.product = pick(w, products...)
	w.file = composeFile{project: "shop", service: "db", image: "db:1", command: []string{w.program}, data: "one", source: w.dir + "/%s"}
	w.restartDaemon()
	w.deploy()

	for range 10 {
		if w.rand.IntN(3) > 0 { // otherwise two commands arrive at once
			w.advance(pick(w, 0, time.Second, 2*time.Minute))
		}
		step := pick(w, w.choices()...)
		w.steps = append(w.steps, step.name)
		step.do()
	}

	for range 2 * len(w.actors) {
		if slices.ContainsFunc(w.actors, w.waitsInVain) {
			w.advance(writers.StartupTime)
		}
	}
	if i := slices.IndexFunc(w.actors, w.waitsInVain); i >= 0 {
		w.fail("%s does not start: %v", w.actors[i].spec.Name, admit(w.v, w.actors[i].spec, volume.MountRequirements{}))
	}
}

type step struct {
	name string
	do   func()
}

func (w *walk) choices() []step {
	f, fresh := &w.file, fmt.Sprint("n", w.serial)
	edit := func(name string, change func()) step {
		return step{name, func() {
			change()
			w.deploy()
		}}
	}
	client := []string{"client", "-h", w.program}

	return []step{
		edit("rename the project", func() { f.project = fresh }),
		edit("rename the service", func() { f.service = fresh }),
		edit("rename the service and its image", func() { f.service, f.image = fresh, fresh }),
		edit("respell the mount", func() { f.source = pick(w, "%s", w.dir+"/link/%s", w.dir+"/%s/.") }),
		edit("switch the data", func() { f.data = pick(w, "one", "two") }),
		edit("consent", func() { f.consents = w.rand.IntN(3) == 0 }),
		edit("change version and command", func() {
			f.image = "db:" + fresh
			f.command = pick(w, []string{"--verbose"}, []string{"start"}, []string{"sh", "-c", "sleep 1; exec entry " + w.program})
		}),
		{"scale", func() { w.addReplica(f.service, w.serial+2, nil) }},
		{"add a backup service", func() { w.addReplica("backup"+fresh, 1, client) }},
		{"compose run", func() { w.add(fresh, "", w.oneOffLabels(), nil) }},
		{"compose run a client", func() { w.add(fresh, "", w.oneOffLabels(), client) }},
		{"docker run", func() { w.add(fresh, "", map[string]string{}, pick(w, nil, client)) }},
		{"docker compose up", func() { w.add(fresh, fresh, composed(fresh, f.service, "").Config.Labels, nil) }},
		{"remove some", func() { w.remove(func(*actor) bool { return w.rand.IntN(2) == 0 }) }},
		{"restart the daemon", w.restartDaemon},
		{"reboot", w.reboot},
	}
}

func (w *walk) oneOffLabels() map[string]string {
	return map[string]string{api.LabelComposeOneOff: "True", api.LabelStack: w.file.project}
}

func (w *walk) deploy() {
	w.remove(func(a *actor) bool { return a.group == w.file.project+"_"+w.file.service })
	w.addReplica(w.file.service, 1, nil)
}

func (w *walk) addReplica(service string, slot int, client []string) {
	service = w.file.project + "_" + service
	task := fmt.Sprint("t", w.serial)
	name := fmt.Sprintf("%s.%d.%s", service, slot, task)
	w.add(name, service, map[string]string{
		object.LabelTaskID: task, object.LabelTaskName: name, object.LabelServiceName: service, api.LabelStack: w.file.project,
	}, client)
}

// add tries to start the file's server, or else a client from the same image.
func (w *walk) add(name, group string, labels map[string]string, client []string) {
	w.serial++
	a := &actor{composeFile: w.file, group: group, isServer: client == nil}
	if !a.isServer {
		a.command = client
	}
	labels[api.LabelSharedData] = fmt.Sprint(a.consents)

	a.spec = writer(name, fmt.Sprintf(a.source, a.data), nil)
	a.spec.Mounts[0].Target = w.dataDir
	a.spec.ImageID = a.image
	a.spec.Config = &mobycontainer.Config{Image: a.image, Entrypoint: []string{"entry"}, Cmd: a.command, Env: w.env, Labels: labels}
	w.actors = append(w.actors, a)
	w.try(a)
}

func (w *walk) try(a *actor) {
	a.admitted = admit(w.v, a.spec, volume.MountRequirements{}) == nil
	if a.admitted && w.hasRival(a) {
		w.fail("%s is a second server", a.spec.Name)
	}
}

// hasRival is the rule.
func (w *walk) hasRival(a *actor) bool {
	return slices.ContainsFunc(w.actors, func(b *actor) bool {
		onPurpose := a.consents || b.consents || (a.group == b.group && !w.exclusive)
		return b != a && b.admitted && a.isServer && b.isServer && a.data == b.data && !onPurpose
	})
}

func (w *walk) waitsInVain(a *actor) bool { return !a.admitted && !w.hasRival(a) }

func (w *walk) fail(format string, args ...any) {
	w.t.Fatalf("%s, after %s: %s", w.program, strings.Join(w.steps, ", "), fmt.Sprintf(format, args...))
}

// advance gives the admitted containers their processes, lets time pass, and has the others try again.
func (w *walk) advance(d time.Duration) {
	for _, a := range w.actors {
		if a.admitted && a.pid == 0 {
			w.serial++
			a.pid = w.serial
			a.started = time.Now()
			a.ready = a.started.Add(pick(w, 0, w.longestStart))
			w.v.Runs.Started(a.spec, a.pid)
		}
	}

	time.Sleep(d) //nolint:forbidigo // virtual time
	for _, i := range w.rand.Perm(len(w.actors)) {
		if !w.actors[i].admitted {
			w.try(w.actors[i])
		}
	}
}

func (w *walk) processes(pid int) []process.Process {
	a := w.actors[slices.IndexFunc(w.actors, func(a *actor) bool { return a.pid == pid })]
	switch {
	case time.Now().Before(a.ready):
		return []process.Process{{Name: "entry", Args: append([]string{"sh"}, a.spec.Args()...), Dir: "/"}}
	case !a.isServer:
		return []process.Process{{Name: "client", Args: a.command, Dir: w.dataDir}}
	case w.openFile == "":
		return []process.Process{{Name: w.program, Args: []string{w.program + " *:6379"}, Dir: w.dataDir}}
	}
	return []process.Process{{Name: w.program, Args: []string{w.program}, Dir: "/", Written: []string{w.dataDir + "/" + w.openFile}}}
}

func (w *walk) remove(matches func(*actor) bool) {
	w.actors = slices.DeleteFunc(w.actors, func(a *actor) bool {
		if !matches(a) {
			return false
		}
		w.v.Mounter.Unmount(a.spec)
		return true
	})
}

func (w *walk) reboot() {
	for _, a := range w.actors {
		a.pid = 0
	}
	w.restartDaemon()
}

func (w *walk) restartDaemon() {
	var running []state.Container
	for _, a := range w.actors {
		a.admitted = a.pid != 0
		if a.admitted {
			status := container.Status{State: mobycontainer.StateRunning, Pid: a.pid, StartedAt: a.started}
			running = append(running, state.Container{Spec: *a.spec, Status: state.Status{Status: status}})
		}
	}

	root := w.dir + "/" + w.program
	w.v = New(Config{
		Log:       w.v.log,
		Events:    w.v.table.events,
		State:     w.v.table.db,
		Dir:       w.v.Storage.dir,
		Needs:     w.v.Commands.needs,
		RootFS:    func(_ context.Context, _ string, use func(string) error) error { return use(root) },
		Processes: w.processes,
	})
	w.v.Runs.processRoot = func(int) string { return root }
	must(w.t, w.v.Restore(running))
}
