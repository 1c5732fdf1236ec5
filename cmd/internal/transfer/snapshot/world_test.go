package snapshot

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	mobyvolume "github.com/moby/moby/api/types/volume"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/move"
	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// world is the managers a, b and c, the worker w, and their store, in virtual time. The service db has the volumes data and wal on a.
// Commands are given on c, which leads.
type world struct {
	*memstore.Store
	*Coordinator
	t *testing.T

	mu     sync.Mutex // guards the maps against boot
	hosts  map[string]*Host
	movers map[string]*move.Mover

	down       sync.Map // the hosts that are
	starting   sync.Map // the hosts whose daemons are
	left       sync.Map // the hosts that are no members any more
	freeBytes  sync.Map // by host; half of diskSize by default
	demoted    sync.Map
	requests   atomic.Int64
	passes     atomic.Int64 // the calls of pass, before which a test may have changed a host
	failAt     atomic.Int64 // the request from which on all fail, if not 0
	freezeHook atomic.Pointer[func()]
	streams    atomic.Int64 // the requests that have not ended

	pause         atomic.Int64 // the time.Duration that a capture needs
	nodeEdits     sync.Map     // by host: a func(*swarm.Node) that changes its description
	captureHangs  atomic.Bool  // the writers stay frozen until the snapshot is cancelled
	frozen        atomic.Bool
	otherVerdicts atomic.Pointer[await.Source]        // if set, answers in place of the stored tasks
	containers    atomic.Pointer[[]container.Summary] // of every host
	endLeadership context.CancelFunc
	// prepareOnA, if set, answers transfer.CallPrepare for the host a.
	prepareOnA func(context.Context, transfer.Requirements) (transfer.PrepareResult, error)
}

const (
	hostMemory = 1 << 30
	diskSize   = 1 << 30
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{Store: memstore.New(), t: t, hosts: map[string]*Host{}, movers: map[string]*move.Mover{}}
		log := slog.New(slog.DiscardHandler)
		for _, id := range []string{"a", "b", "c", "w"} {
			w.boot(id, t.TempDir())
		}
		w.Coordinator = NewCoordinator(Config{
			Log: log, Cluster: member{w, "c"}, Store: uncancellableStore{w.Store}, Peers: member{w, "c"}, Nodes: w, Verdicts: w.verdicts,
			Explain: func(_ string, err error) error { return err },
		})

		w.putService()
		w.createBound("a")
		w.write("a", "1")

		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		wg.Go(func() { w.report(ctx) })
		w.lead()
		defer synctest.Wait() // a host may still be cleaning up after a transfer, in a directory that is about to be removed
		defer func() { w.endLeadership() }()
		defer wg.Wait()
		defer cancel()

		w.pass(time.Second)
		test(t, w)
	})
}

// boot starts a host's daemon on a data root.
func (w *world) boot(id, root string) {
	log := slog.New(slog.DiscardHandler)
	db, err := state.Open(root + "/state.db")
	must(w.t, err, os.MkdirAll(root+"/volumes", 0o700))
	w.t.Cleanup(func() { _ = db.Close() })

	vols := volumes.New(volumes.Config{Log: log, Events: eventlog.New(), State: db, Dir: root + "/volumes", Needs: unbound{}})
	self := member{w, id}
	host, err := NewHost(HostConfig{
		Log: log, Node: func() string { return id }, Peers: self, Containers: w, Dir: root + "/copies", Volumes: vols,
	})
	must(w.t, err, vols.Restore(nil))
	host.snapshots.disk = w.diskOf(id)
	host.volumeDisk = w.diskOf(id)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts[id] = host
	w.movers[id] = move.New(move.Config{
		Log: log, Cluster: self, Store: w.Store, Peers: self, Nodes: w, Containers: w, Volumes: vols,
		Explain: func(_ string, err error) error { return err },
		ConvertLeftovers: func(ctx context.Context, nodeID string, names []string, progress api.Progress) error {
			return w.ConvertLeftovers(ctx, nodeID, names, progress)
		},
	})
}

// unbound lets a test remove a volume in service.
type unbound struct{ volumes.Needs }

func (unbound) CheckUnbound(context.Context, volume.Instance) error        { return nil }
func (unbound) CheckUnprotected(context.Context, string, string) error     { return nil }
func (unbound) Successor(context.Context, volume.Instance) (string, error) { return "", nil }

// diskOf keeps the machine's own free space out of the tests. The disk has no reserve.
func (w *world) diskOf(id string) diskspace.FileSystem {
	return func() (unix.Statfs_t, error) {
		free, _ := w.freeBytes.LoadOrStore(id, diskSize/2)
		return unix.Statfs_t{Type: unix.TMPFS_MAGIC, Bsize: 1, Blocks: diskSize, Bavail: uint64(free.(int))}, nil
	}
}

// onFreeze sets what happens at each freeze. The leader may be running already.
func (w *world) onFreeze(hook func()) { w.freezeHook.Store(&hook) }

// keepWriting makes each snapshot of a differ from the one before.
func (w *world) keepWriting() {
	w.onFreeze(func() { w.write("a", time.Now().String()) })
}

func (w *world) schedule(every time.Duration, o api.CopyOptions) {
	must(w.t, w.VolumeSchedule(w.t.Context(), api.CopySchedule{Volume: "data", Every: every, CopyOptions: o}))
	w.pass(2 * reconcileInterval)
}

func (w *world) restorePlan(ref api.CopyRef) api.VolumeRestorePlan {
	ref.Volume = "data"
	plan, err := w.VolumeRestorePlan(w.t.Context(), api.VolumeRestoreRequest{CopyRef: ref})
	must(w.t, err)
	return plan
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

// copyDisk returns a copy of a host's data root, for boot.
func (w *world) copyDisk(id string) string {
	synctest.Wait() // the host may still be cleaning up after a transfer
	root := w.t.TempDir()
	must(w.t, os.CopyFS(root, os.DirFS(filepath.Dir(w.host(id).cfg.Dir))))
	return root
}

func (w *world) host(id string) *Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hosts[id]
}

func (w *world) mover(id string) *move.Mover {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.movers[id]
}

func (w *world) move(to string) error {
	return w.mover("c").VolumeMove(w.t.Context(), api.VolumeMoveRequest{Volumes: []string{"data", "wal"}, To: to}, discardProgress{})
}

func (w *world) memberIDs() []string {
	return xslices.Filter([]string{"a", "b", "c", "w"}, func(id string) bool {
		_, hasLeft := w.left.Load(id)
		return !hasLeft
	})
}

func (w *world) isWorker(id string) bool {
	_, isDemoted := w.demoted.Load(id)
	return isDemoted || id == "w"
}

func (w *world) lead() {
	term, endTerm := context.WithCancel(w.t.Context())
	var leader sync.WaitGroup
	leader.Go(func() { _ = w.Lead(term) })
	w.endLeadership = func() {
		endTerm()
		leader.Wait()
	}
}

// withoutLeader keeps scheduled snapshots out of an action.
func (w *world) withoutLeader(action func()) {
	w.endLeadership()
	action()
	w.lead()
}

// createBound creates both volumes on a host, and binds db to them.
func (w *world) createBound(host string) {
	w.bind("db", host, w.create(host, "data"))
	w.bind("db", host, w.create(host, "wal"))
}

func (w *world) bind(service, host string, inst volume.Instance) {
	b := object.Binding{Replica: object.Replica{Service: service, Slot: 1}, Volume: inst.Name, Node: host, Host: host, ID: inst.ID}
	w.put(b.Key(), b)
}

// untar returns the contents of an archive's files by their names.
func untar(t *testing.T, archive io.Reader) map[string]string {
	t.Helper()
	files := map[string]string{}
	for reader := tar.NewReader(archive); ; {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		must(t, err)
		content, err := io.ReadAll(reader)
		must(t, err)
		files[filepath.Clean(header.Name)] = string(content)
	}
}

func (w *world) pass(d time.Duration) {
	w.passes.Add(1)
	<-time.After(d)
	synctest.Wait()
}

func (w *world) put(key string, v any) {
	must(w.t, store.PutJSON(w.t.Context(), w.Store, nil, map[string]any{key: v}))
}

func newDB(constraints ...string) object.Service {
	s := object.Service{ID: "db"}
	s.Spec.Name = "db"
	s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: constraints}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Image:  "postgres",
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}, {Type: mount.TypeVolume, Source: "wal", Target: "/wal"}},
	}
	return s
}

func (w *world) putService(constraints ...string) {
	w.put(object.KeyService+"db", newDB(constraints...))
}

func (w *world) volumes(host string) *volumes.Volumes { return w.host(host).cfg.Volumes }

func (w *world) create(host, name string) volume.Instance {
	w.pass(time.Millisecond) // the time identifies it
	_, err := w.volumes(host).Commands.VolumeCreate(w.t.Context(), mobyvolume.CreateRequest{Name: name})
	c, _ := w.volumes(host).Inventory.Instance(name)
	must(w.t, err)
	return c
}

// write sets the rows of both volumes.
func (w *world) write(host, rows string) {
	for _, name := range []string{"data", "wal"} {
		must(w.t, os.WriteFile(w.volumes(host).Storage.Path(name)+"/rows", []byte(rows), 0o600))
	}
}

// rows returns what db would find: its host, and the rows of both volumes. It is empty if db would wait.
func (w *world) rows() string {
	bindings, err := object.Bindings(w.t.Context(), w.Store, true)
	must(w.t, err)

	found := []string{bindings[0].Node}
	for _, b := range bindings {
		if c, _ := w.volumes(b.Node).Inventory.Instance(b.Volume); c.Check(b.ID) != nil || b.Node != found[0] {
			return ""
		}
		rows, _ := os.ReadFile(w.volumes(b.Node).Storage.Path(b.Volume) + "/rows")
		found = append(found, string(rows))
	}
	return strings.Join(found, " ")
}

func (w *world) wantRows(want string) {
	w.t.Helper()
	if got := w.rows(); got != want {
		w.t.Errorf("db finds %q, want %q", got, want)
	}
}

func (w *world) copy(o api.CopyOptions) error {
	return w.VolumeCopy(w.t.Context(), api.VolumeCopyRequest{Volume: "data", CopyOptions: o}, discardProgress{})
}

func (w *world) restore(ref api.CopyRef, to string) error {
	ref.Volume = "data"
	return w.VolumeRestore(w.t.Context(), api.VolumeRestoreRequest{CopyRef: ref, To: to}, discardProgress{})
}

func (w *world) copies() []api.VolumeCopy {
	l, err := w.VolumeCopyList(w.t.Context(), "data")
	must(w.t, err)
	return l.Copies
}

func (w *world) status() api.VolumeCopyStatus {
	all, err := w.VolumeCopyStatus(w.t.Context())
	must(w.t, err)
	return all[0]
}

// report plays the agents. While nothing happens they report rarely, so that hours of virtual time are cheap.
func (w *world) report(ctx context.Context) {
	const busyPeriod, idleInterval = 30 * time.Second, time.Minute
	var events int64
	lastEvent, lastReport := time.Now(), time.Now()
	for wait.Sleep(ctx, 500*time.Millisecond) {
		if count := w.requests.Load() + w.passes.Load(); count != events {
			events, lastEvent = count, time.Now()
		}
		if time.Since(lastEvent) > busyPeriod && time.Since(lastReport) < idleInterval {
			continue
		}

		lastReport = time.Now()
		for _, id := range w.memberIDs() {
			if h := w.host(id); w.up(id) {
				report := object.Storage{
					Instances: h.cfg.Volumes.Inventory.Instances(),
					Snapshots: h.NewestSnapshots(),
					Room:      h.Room(),
				}
				_ = store.PutJSON(ctx, w.Store, nil, map[string]any{object.KeyStorage + id: report})
			}
		}
	}
}

func (w *world) up(id string) bool {
	_, down := w.down.Load(id)
	return !down
}

func (w *world) ServiceNodes(ctx context.Context) (all []object.Node, _ error) {
	for _, id := range w.memberIDs() {
		n, _ := w.NodeInspect(ctx, id)
		all = append(all, object.NodeOf(n))
	}
	return all, nil
}

func (w *world) NodeInspect(_ context.Context, id string) (swarm.Node, error) {
	n := swarm.Node{ID: id, Description: swarm.NodeDescription{Hostname: id}}
	n.Description.Platform.Architecture = "amd64"
	n.Description.Resources.MemoryBytes = hostMemory
	if edit, ok := w.nodeEdits.Load(id); ok {
		edit.(func(*swarm.Node))(&n)
	}
	if w.up(id) {
		n.Status.State = swarm.NodeStateReady
	}
	return n, nil
}

func (w *world) ContainerList(context.Context, api.ListOptions) ([]container.Summary, error) {
	if containers := w.containers.Load(); containers != nil {
		return *containers, nil
	}
	return nil, nil
}
func (*world) ContainerStop(context.Context, string, string, *int) error { return nil }

func (w *world) Freeze(ctx context.Context, _ []string, limit time.Duration, fn func(context.Context) error) (time.Duration, error) {
	w.frozen.Store(true)
	defer w.frozen.Store(false)

	if hook := w.freezeHook.Load(); hook != nil {
		(*hook)()
	}
	if w.captureHangs.Load() {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	pause := time.Duration(w.pause.Load())
	if pause > limit {
		return limit, cgroup.ErrThawed
	}
	return pause, fn(ctx)
}

// handlers adds to a host's handlers those that a daemon gets from package move.
func (w *world) handlers(host string) rpc.Handlers {
	prepare := transfer.PrepareHandler(w.volumes(host), func(_ context.Context, ref, _ string) error {
		w.t.Errorf("%s pulls the image %q", host, ref)
		return nil
	})
	if host == "a" && w.prepareOnA != nil {
		prepare = transfer.CallPrepare.Handle(w.prepareOnA)
	}
	return slices.Concat(w.host(host).Handlers(), rpc.Handlers{prepare}, w.mover(host).Handlers(), w.Handlers())
}

// member is the world as one host sees it.
type member struct {
	w  *world
	id string
}

func (m member) Self() cluster.Node {
	n := cluster.Node{ID: cluster.NodeID(m.id), Name: m.id}
	if m.w.isWorker(m.id) {
		n.Role = cluster.Worker
	}
	return n
}

func (m member) Members() (all []cluster.Member) {
	for _, id := range m.w.memberIDs() {
		other := cluster.Member{Node: member{m.w, id}.Self()}
		if m.w.up(id) {
			other.State = cluster.Up
		}
		all = append(all, other)
	}
	slices.SortFunc(all, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (m member) Send(ctx context.Context, to cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	if n, at := m.w.requests.Add(1), m.w.failAt.Load(); at != 0 && n >= at || !m.w.up(string(to)) {
		return nil, errdefs.ErrUnavailable
	}
	if _, isStarting := m.w.starting.Load(string(to)); isStarting {
		return nil, &rpc.Error{Class: "unavailable", Message: rpc.ErrStarting.Error(), Starting: true}
	}

	handler, err := m.w.handlers(string(to)).Find(r.Name)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(rpc.From(ctx, cluster.NodeID(m.id), new(m.Self()), netip.Addr{}))
	stream, err := handler.Serve(ctx, r.Body)
	if err != nil {
		cancel()
		return nil, err
	}

	m.w.streams.Add(1)
	context.AfterFunc(ctx, func() {
		m.w.streams.Add(-1)
		stream.Close()
	})
	return hangUp{stream, cancel}, nil
}

type hangUp struct {
	io.Reader
	cancel func()
}

func (h hangUp) Close() error {
	h.cancel()
	return nil
}

// verdicts judges db, which is the only service, by its stored tasks.
func (w *world) verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error) {
	if other := w.otherVerdicts.Load(); other != nil {
		return (*other)(ctx, request)
	}

	db := verdict.Service{Service: &object.Service{ID: "db"}, Replicas: api.ReplicaCount{Wanted: 1}}
	tasks, err := object.Tasks(ctx, w.Store, store.ReadLocal)
	must(w.t, err)
	for _, task := range tasks {
		task.Service = db.ID
		if task.State() == swarm.TaskStateRunning {
			db.Replicas.Running++
		}
	}
	state := verdict.ClusterState{Now: time.Now(), Services: []verdict.Service{db}, Tasks: tasks}
	return verdict.Respond(request, state, func(task *object.Task) swarm.Task { return swarm.Task{ID: task.ID} })
}
