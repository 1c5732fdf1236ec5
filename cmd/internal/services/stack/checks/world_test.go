package checks

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// world is a cluster of three hosts with the stack shop. It has the real loader, translation, planner, check and bindings, and
// carries a plan out at once.
type world struct {
	t   *testing.T
	dir string // the project's
	DataInventory
	releases []*api.ReleaseSpec
	running  map[string][]*object.Task // by service
	left     []swarm.ServiceSpec
	clock    int
	choose   func(n int) int // among the hosts that suit a replica
}

// command is a deploy's flags, and where it is typed.
type command struct {
	api.StackData
	through string // a manager; host1 if empty
	on      string // that manager, if the command runs there
	home    string
}

// answer is what a deploy has said.
type answer struct {
	DataCheckResult
	plan planning.Plan
	spec *api.ReleaseSpec
}

func (a answer) String() string {
	if len(a.Refusals) > 0 {
		return "refused:\n" + strings.Join(a.Refusals, "\n")
	}
	return fmt.Sprintf("deployed, empty %v\n%s", a.EmptyVolumes, strings.Join(a.Notes, "\n"))
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, running: map[string][]*object.Task{}, choose: func(n int) int { return n / 2 }}
	for _, name := range []string{"host1", "host2", "host3"} {
		w.Nodes = append(w.Nodes, object.Node{Node: host(name, swarm.NodeStateReady), Identifies: true})
	}
	w.newFolder()
	return w
}

// newFolder checks the project out once more.
func (w *world) newFolder() {
	w.dir = filepath.Join(w.t.TempDir(), "shop")
	w.must(errors.Join(os.MkdirAll(w.dir+"/data/db", 0o755), os.WriteFile(w.dir+"/app.conf", nil, 0o644)))
}

func (w *world) removeFolder(dir string) { w.must(os.RemoveAll(dir)) }

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) load(services string) *composefile.Project {
	w.t.Helper()
	w.must(os.WriteFile(w.dir+"/compose.yaml", []byte("services: {"+services+"}\n"+
		"volumes: {data: {}, other: {}, bound: {driver_opts: {type: none, o: bind, device: /srv/a}}}"), 0o644))
	p, err := composefile.Load(w.t.Context(), composefile.Options{Dir: w.dir})
	w.must(err)
	return p
}

func (w *world) deploy(services string, c command) answer {
	w.t.Helper()
	return w.deployProject(w.load(services), c)
}

func (w *world) mustDeploy(services string, c command) {
	w.t.Helper()
	if a := w.deploy(services, c); len(a.Refusals) > 0 {
		w.t.Fatal(a)
	}
}

// deployProject is minictl deploy --prune. The image postgres has the VOLUME /d.
func (w *world) deployProject(p *composefile.Project, c command) answer {
	w.t.Helper()
	cluster := w.cluster()
	site := p.Site(cluster, composefile.Caller{Host: cmp.Or(c.on, c.through, "host1"), Local: c.on != "", Chosen: c.home})
	app, err := p.Application(site)
	if err != nil && strings.Contains(err.Error(), wayOutOfHome) { // the client refuses before there is a plan
		var a answer
		a.Refusals = []string{err.Error()}
		return a
	}
	w.must(err)

	namer := composefile.VolumeNamer{Running: site.ExistingData.Running(), VolumeBindings: site.ExistingData.VolumeBindings, Consent: c.StorageConsent}
	if w.clock++; c.RenewAnonymous {
		namer.NewGeneration = uint64(w.clock)
	}

	spec := &api.ReleaseSpec{StackSite: api.StackSite{Home: site.Home, Folder: site.Folder, WritesHostPaths: app.WritesHostPaths, Source: "laptop:" + p.Dir}}
	for _, s := range app.Services {
		namer.AssignNames(&s.Spec, map[string][]string{"postgres": {"/d"}}[s.Spec.TaskTemplate.ContainerSpec.Image], true)
		spec.Services = append(spec.Services, api.ReleaseService{Spec: s.Spec})
	}

	c.SingleFileMounts = app.SingleFileMounts()
	a := w.release(spec, c.StackData, app.Volumes)
	a.Notes = append(a.Notes, app.Notes...)
	return a
}

// wayOutOfHome is the advice for a service that would leave the host with its directory.
const wayOutOfHome = "give the mount x-mount: copy"

// rollBack is minictl stack rollback.
func (w *world) rollBack(consent bool) answer {
	return w.release(w.releases[max(0, len(w.releases)-2)], api.StackData{StorageConsent: forAll(consent)}, nil)
}

// cluster returns what a client can read.
func (w *world) cluster() composefile.Cluster {
	c := composefile.Cluster{Hosts: []string{"host1", "host2", "host3"}}
	c.Stack = api.Stack{StackSite: w.Site, Left: w.left, Releases: make([]api.Release, len(w.releases))}
	for _, s := range w.Services {
		c.Services = append(c.Services, s.Spec)
	}

	tb := w.table()
	for _, b := range tb.All() {
		c.Bindings = append(c.Bindings, api.Binding{Service: b.Service, Volume: b.Volume, Node: b.Host, Status: tb.Status(b)})
	}
	return c
}

func (w *world) table() *volumebinding.Table {
	return volumebinding.New(volumebinding.State{Services: w.Services, Nodes: w.Nodes, Bindings: w.Bindings, Now: time.Unix(int64(w.clock), 0)})
}

func (w *world) release(spec *api.ReleaseSpec, data api.StackData, seeds []composefile.Volume) answer {
	s := &planning.State{Name: "shop"}
	for _, v := range w.Services {
		s.Services = append(s.Services, swarm.Service{ID: v.ID, Spec: v.Spec})
	}

	var orphans []string
	for _, own := range s.OwnSpecs() {
		if spec.Service(own.Name) == nil {
			orphans = append(orphans, own.Name)
		}
	}
	a := answer{spec: spec, plan: planning.NewPlan(s, spec, orphans)}
	w.FormerServices, w.LastHosts = nil, map[string][]string{}
	for _, r := range slices.Backward(w.releases) {
		w.FormerServices = append(w.FormerServices, r.Services...)
	}
	for _, spec := range w.left {
		w.FormerServices = append(w.FormerServices, api.ReleaseService{Spec: spec})
	}
	for name, tasks := range w.running {
		for _, t := range tasks {
			w.LastHosts[name] = append(w.LastHosts[name], t.Node)
		}
	}

	data.Seeds = map[string]string{}
	for _, v := range seeds {
		if !slices.ContainsFunc(w.volumeInstances(), func(c volumeInstance) bool { return c.name == v.Name }) {
			data.Seeds[v.Name] = v.Host
		}
	}
	if a.DataCheckResult = CheckData("shop", w.DataInventory, spec.StackSite, a.plan, data); len(a.Refusals) > 0 {
		return a
	}

	filling := w.DataInventory // the hosts' reports may lag behind the client, which now fills the volumes and asks again
	filling.Nodes = slices.Clone(w.Nodes)
	for i, n := range filling.Nodes {
		for name, host := range data.Seeds {
			if host == n.Name() {
				filling.Nodes[i].Volumes = append(slices.Clip(filling.Nodes[i].Volumes), volume.Instance{Name: name, Importing: true})
			}
		}
	}
	if late := CheckData("shop", filling, spec.StackSite, a.plan, data); len(late.Refusals) > 0 {
		w.t.Errorf("refused while its volumes are filled: %q", late.Refusals)
	}

	for name, host := range data.Seeds {
		w.create(host, name)
	}

	for _, st := range a.plan {
		if was := storage.ServiceNamed(w.Services, st.Spec.Name); st.Action != api.ActionRemove && !st.IsUnchanged() {
			if st.Action == api.ActionReplace {
				was = nil
			}
			for _, ended := range w.table().Abandoned(was, planning.ServiceFromSpec(st.Spec)) {
				w.Bindings = slices.DeleteFunc(w.Bindings, func(b *object.Binding) bool { return b.Key() == ended.Key() })
			}
		}
	}

	site := spec.StackSite
	site.WritesHostPaths = site.WritesHostPaths || w.Site.WritesHostPaths && site.Home == w.Site.Home && site.Folder == w.Site.Folder
	w.Site, w.releases, w.Services = site, append(w.releases, spec), servicesAfter(w.Services, a.plan)
	for _, st := range a.plan {
		w.start(st)
	}
	return a
}

// start places a service's replicas as the leader would. One that waits is left out.
func (w *world) start(st planning.Step) {
	name, old := st.Spec.Name, w.running[st.Spec.Name]
	if st.Action == api.ActionKeep {
		return
	}
	if delete(w.running, name); st.Action == api.ActionRemove {
		return
	}

	s := storage.ServiceNamed(w.Services, name)
	for _, t := range w.tasksOf(s) {
		tb := w.table()
		v := tb.Where(s, t, time.Hour)
		fit := slices.DeleteFunc(slices.Clone(w.Nodes), func(n object.Node) bool {
			return v.Wait != "" || v.Allow != nil && !v.Allow(n) || t.For != "" && t.For != n.ID || !schedule.Meets(t.Spec.Placement.Constraints, n)
		})
		if len(fit) == 0 {
			continue
		}

		t.Node = fit[w.choose(len(fit))].ID
		if i := slices.IndexFunc(old, func(o *object.Task) bool { return o.Slot == t.Slot && containsHost(fit, o.Node) }); i >= 0 {
			t.Node = old[i].Node // a replica prefers its last host
		}
		for _, name := range volumebinding.Local(t, *w.node(t.Node)) {
			w.create(t.Node, name)
		}

		w.clock++
		t.Status.Container = "created"
		tb = w.table()
		tb.Bind(s, t)
		w.Bindings, w.running[name] = tb.All(), append(w.running[name], t)
	}
}

func (w *world) tasksOf(s *object.Service) (tasks []*object.Task) {
	if !planning.IsGlobal(s.Spec) {
		return exampleTasks(s, w.table())
	}

	for _, n := range w.Nodes {
		t := volumebinding.Example(s, 0)
		t.For = n.ID
		tasks = append(tasks, t)
	}
	return tasks
}

func (w *world) node(id string) *object.Node {
	return xslices.Find(w.Nodes, func(n *object.Node) bool { return n.ID == id })
}

func (w *world) create(host, name string) {
	if _, exists := w.node(host).Volume(name); !exists {
		w.clock++
		w.node(host).Volumes = append(w.node(host).Volumes, volume.Instance{Name: name, ID: "v" + strconv.Itoa(w.clock)})
	}
}

// removeStack is minictl stack rm.
func (w *world) removeStack() {
	w.left = storage.LeftoverSpecs(w.releases[len(w.releases)-1], w.left)
	w.Services, w.releases, w.running = nil, nil, map[string][]*object.Task{}
	if !w.Site.WritesHostPaths && len(w.left) == 0 {
		w.Site = api.StackSite{}
	}
}
