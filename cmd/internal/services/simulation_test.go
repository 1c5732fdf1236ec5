package services_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/memnet"
	"github.com/minictl/minictl/testing/seeds"
	"github.com/minictl/minictl/testing/tier"
)

// The one network that services are on.
const (
	shop    = "shop"
	keyShop = "network/" + shop
)

// TestSimulation has users change services on clusters whose links are cut, whose daemons are killed, whose hosts lose their power, and
// which are taken over, in virtual time. Clusters and services are the real ones, containers are not.
//
// On each side of a cut that decides, as on all hosts when all is healed, there are soon as many replicas as wanted, and no slot
// twice. No host that could be told leads a request to a replica that was told to stop. In the end only hosts whose tasks use a secret have
// it, and only services that are there have addresses. A database only ever starts on its data, and alone.
//
// MINICTL_SIM_SEED takes another seed than 1, and MINICTL_SIM_ROUNDS makes it longer. The plan is the same again; how goroutines
// interleave is not.
func TestSimulation(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	seed, rounds := seeds.First(t), simNumber("MINICTL_SIM_ROUNDS", 4)
	for i, size := range []size{{2, 0}, {3, 0}, {4, 0}, {3, 2}, {5, 2}} {
		seed := seed + uint64(i)
		t.Run(fmt.Sprintf("%d hosts, %d workers, seed %d", size.hosts, size.workers, seed), func(t *testing.T) {
			dir, err := os.MkdirTemp("/dev/shm", "minictl-sim") // where secrets lie in memory without a mount
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { os.RemoveAll(dir) })
			synctest.Test(t, func(t *testing.T) { simulate(t, dir, seed, size, rounds) })
		})
	}
}

func simNumber(variable string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(variable)); err == nil {
		return n
	}
	return otherwise
}

// size counts all hosts, and the workers among them, which come last.
type size struct{ hosts, workers int }

type simulation struct {
	t         *testing.T
	rng       *rand.Rand
	net       *memnet.Net
	hosts     []*host
	workers   int
	partition uint64 // bit set of the hosts in one partition; 0: not partitioned

	secret  string         // ID
	desired map[string]int // last acknowledged replica count by service name; -1: unknown
	did     map[string]int
	whole   time.Duration // the longest that it took after healing

	mu sync.Mutex
	// over holds the stopping containers, with the names of the hosts that must not route to them.
	over map[string][]string
}

func simulate(t *testing.T, dir string, seed uint64, size size, rounds int) {
	s := &simulation{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), net: memnet.New(), workers: size.workers,
		desired: map[string]int{}, did: map[string]int{}, over: map[string][]string{},
	}
	defer s.close()
	for i := range size.hosts {
		s.hosts = append(s.hosts, newHost(s, i, dir))
		s.hosts[i].boot()
	}
	s.begin()
	s.beginDatabase()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	for _, h := range s.hosts {
		go func() {
			for sleep(ctx, 200*time.Millisecond) {
				s.ask(h)
			}
		}()
	}

	for range rounds {
		s.round()
		if t.Failed() {
			t.Logf("the end:\n%s", s)
			return
		}
	}
	t.Logf("whole again after %v at most; %v", s.whole, s.did)
}

// begin makes the cluster, the network and a secret.
func (s *simulation) begin() {
	ctx, first := s.t.Context(), s.hosts[0]
	must := func(err error) {
		if err != nil {
			s.t.Fatal(err)
		}
	}
	must(first.cluster.Membership.Init(ctx, cluster.InitOptions{Advertise: first.addr, MTU: 1500}))

	for _, h := range s.hosts[1:] {
		role := cluster.Manager
		if h.isWorker() {
			role = cluster.Worker
		}

		token, _, err := first.cluster.Trust.Token(ctx, role, false)
		must(err)
		must(h.cluster.Membership.Join(ctx, cluster.JoinOptions{Token: token, Remote: first.addr.String(), InitOptions: cluster.InitOptions{Advertise: h.addr, MTU: 1500}}))
	}

	_, err := first.cluster.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: keyShop, Value: []byte("{}")}}})
	must(err)
	s.secret, err = first.control.Contents().SecretCreate(ctx, swarm.SecretSpec{Annotations: swarm.Annotations{Name: "key"}, Data: []byte("s3cret")})
	must(err)
	must(s.eventually(s.healed))
}

func (s *simulation) managers() []*host { return s.hosts[:len(s.hosts)-s.workers] }

// managerFor returns the host on which a user of h types commands.
func (s *simulation) managerFor(h *host) *host { return s.managers()[h.index%len(s.managers())] }

func (h *host) isWorker() bool { return h.sim.managerFor(h) != h }

func (s *simulation) close() {
	for _, h := range s.hosts {
		h.kill()
	}
	time.Sleep(time.Minute) //nolint:forbidigo // of the bubble: what waits for a timer ends
}

func (s *simulation) log(host int) *slog.Logger {
	if os.Getenv("MINICTL_SIM_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("host", host+1)
}

// round changes services before, during and after a fault. It checks each partition, heals, and checks again.
func (s *simulation) round() {
	s.use()
	hurt := s.harm()
	s.use()
	if err := s.eventually(s.checkPartitions); err != nil {
		s.t.Errorf("after %s: %v", hurt, err)
	}

	s.note("healings", s.hosts[0])
	s.partition = 0
	s.cut(nil)
	for _, h := range s.hosts {
		h.boot()
	}

	if err := s.eventually(s.healed); err != nil {
		s.t.Errorf("%s is healed: %v", hurt, err)
		return
	}

	began := time.Now()
	if err := s.eventually(s.settled); err != nil {
		s.t.Errorf("%s is healed: %v", hurt, err)
	}
	s.whole = max(s.whole, time.Since(began))
}

// patience is what anything may take, in virtual time, in which no host is busy. An update watches each new replica for 5 s.
const patience = 3 * time.Minute

func (s *simulation) eventually(ok func() error) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for {
		err := ok()
		if err == nil || !sleep(ctx, 500*time.Millisecond) {
			return err
		}
	}
}

// cut sets the links according to the partition, except those that are down for another reason.
func (s *simulation) cut(also func(a, b *host) bool) {
	s.net.Change(func(cuts map[memnet.Link]bool) {
		for i, a := range s.hosts {
			for j, b := range s.hosts {
				cuts[memnet.Link{a.addr.Addr(), b.addr.Addr()}] = s.partition>>i&1 != s.partition>>j&1 || also != nil && a != b && also(a, b)
			}
		}
	})
}

// harm injects one fault and returns its name.
func (s *simulation) harm() string {
	h := s.hosts[s.rng.IntN(len(s.hosts))]
	what := ""
	switch s.rng.IntN(5) {
	case 0:
		what = "a daemon's death"
		h.kill()
	case 1:
		what = "a power cut"
		h.cutPower()
	case 2:
		what = "a cut and a takeover"
		s.part()
		s.takeOver()
	default:
		what = "a cut"
		s.part()
	}

	s.note(what, h)
	return what
}

// note counts and logs an action.
func (s *simulation) note(what string, h *host) {
	s.did[what]++
	s.t.Logf("%s %s (%s, sides %b)", time.Now().Format("04:05.000"), what, h.cfg.Name, s.partition)
}

// part splits the hosts into two partitions.
func (s *simulation) part() {
	s.partition = 1 + s.rng.Uint64N(1<<len(s.hosts)-2)
	s.cut(nil)
}

// takeOver is what an operator does in the partition without a quorum.
func (s *simulation) takeOver() {
	_ = s.eventually(func() error {
		for _, h := range s.managers() {
			if _, led := h.cluster.LocalStore.Leader(); !led {
				return h.cluster.Recovery.Recover(s.t.Context())
			}
		}
		return errors.New("all have a leader")
	})
	for name := range s.desired { // one partition will be abandoned
		s.desired[name] = -1
	}
}

// use has users change some services, each on any host, while a host is drained or a replica dies.
func (s *simulation) use() {
	for range 1 + s.rng.IntN(4) {
		h := s.hosts[s.rng.IntN(len(s.hosts))]
		name := fmt.Sprint("web", s.rng.IntN(3))
		replicas, choice, also := s.rng.IntN(6), s.rng.IntN(10), s.rng.IntN(10)
		m := s.managerFor(h)
		if !h.up() || !m.up() {
			continue
		}

		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		if all := h.running(); also < 2 && len(all) > 0 {
			s.note("replicas died", h)
			_ = h.exits(ctx, all[0].ID, 1) // unless it has been removed meanwhile
		}
		if also == 9 {
			s.drain(ctx, m, h)
		}

		what, want, err := s.change(ctx, m, name, replicas, choice)
		s.changeDatabase(ctx, m, choice)
		cancel()
		if err != nil {
			what, want = "refusals", -1
		}
		s.note(what, h)
		s.desired[name] = want
		if len(s.partitions()) > 1 {
			s.desired[name] = -1
		}
	}
}

// drain takes a host out of service, or back if it is. There is one at most.
func (s *simulation) drain(ctx context.Context, manager, h *host) {
	specs, err := node.Specs(ctx, manager.cluster.LocalStore.Store())
	if err != nil {
		s.t.Error(err)
	}

	id := h.cluster.View.Self().ID
	for other, spec := range specs {
		if spec.Availability == drained {
			id = other
		}
	}

	spec := specs[id]
	if spec.Availability == drained {
		spec.Availability = ""
	} else {
		spec.Availability = drained
	}
	if node.PutSpec(ctx, manager.cluster.LocalStore.Store(), id, spec) == nil {
		s.note("drained or back", h)
	}
}

const drained = string(swarm.NodeAvailabilityDrain)

// change creates or updates a service, and returns its desired replica count.
func (s *simulation) change(ctx context.Context, h *host, name string, replicas, choice int) (what string, want int, err error) {
	now, err := h.control.ServiceInspect(ctx, name, false)
	if err != nil {
		spec := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}, Networks: []swarm.NetworkAttachmentConfig{{Target: shop}},
		}}
		spec.Name = name
		spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(replicas))}
		if choice < 5 {
			spec.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst, Parallelism: 1}
			file := &swarm.SecretReferenceFileTarget{Name: "key", UID: "0", GID: "0", Mode: 0o400}
			spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: s.secret, SecretName: "key", File: file}}
		}
		_, err := h.control.ServiceCreate(ctx, spec, api.ServiceOptions{})
		return "services made", replicas, err
	}

	spec := now.Spec
	switch {
	case choice < 2:
		return "services removed", 0, h.control.ServiceRemove(ctx, name)
	case choice < 3:
		return "rebalanced", int(*spec.Mode.Replicated.Replicas), h.control.ServiceRebalance(ctx, name)
	case choice < 6:
		what = "updates"
		spec.TaskTemplate.ForceUpdate++
	default:
		what = "scaled"
		spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(replicas))}
	}

	_, err = h.control.ServiceUpdate(ctx, name, now.Version.Index, spec, api.ServiceOptions{})
	return what, int(*spec.Mode.Replicated.Replicas), err
}

// stops notes that a container is told to stop, and which hosts have to know; begins, that it starts anew.
func (s *simulation) stops(ref string, known []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over[ref] = known
}

func (s *simulation) begins(ref string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.over, ref)
}

// ask sends a request from a host to each replica that it knows.
func (s *simulation) ask(h *host) {
	s.mu.Lock()
	over := map[string]bool{}
	for ref, known := range s.over {
		over[ref] = slices.Contains(known, h.cfg.Name)
	}
	s.mu.Unlock()

	h.mu.Lock()
	c, met := h.cluster, h.met
	h.mu.Unlock()
	if c == nil || !met {
		return
	}

	for _, r := range c.Endpoints.Records(shop) {
		if r.Alive && r.Service != nil && over[r.Container] {
			s.t.Errorf("%s leads a request to %s, which was told to stop", h.cfg.Name, r.Container)
		}
	}
}

// partitions returns the groups of running hosts that reach each other.
func (s *simulation) partitions() [][]*host {
	var out [2][]*host
	for i, h := range s.hosts {
		if !h.off {
			out[s.partition>>i&1] = append(out[s.partition>>i&1], h)
		}
	}
	return slices.DeleteFunc(out[:], func(partition []*host) bool { return len(partition) == 0 })
}

// checkPartitions checks each partition that has a leader.
func (s *simulation) checkPartitions() error {
	var errs []error
	for _, partition := range s.partitions() {
		i := slices.IndexFunc(partition, func(h *host) bool {
			if !h.up() {
				return false
			}
			id, led := h.cluster.LocalStore.Leader()
			return led && id == h.cluster.View.Self().ID && h.cluster.View.Status().HasLeader
		})
		if i < 0 {
			continue
		}

		// A host without a daemon runs its replicas on, and is believed to for a while.
		err := s.replicas(partition[i], partition)
		if err != nil && s.replicas(partition[i], slices.DeleteFunc(slices.Clone(partition), func(h *host) bool { return !h.up() })) != nil {
			errs = append(errs, fmt.Errorf("the side of %s: %w", partition[i].cfg.Name, err))
		}
	}
	return errors.Join(errs...)
}

// replicas wants, on some hosts, as many replicas to run of each service as there are to be in the eyes of one host, each in a slot of
// its own, and none on a host that is drained.
func (s *simulation) replicas(view *host, on []*host) error {
	services, err := object.Services(s.t.Context(), view.cluster.LocalStore.Store(), false)
	if err != nil {
		return err
	}

	nodes, err := view.nodes(s.t.Context())
	if err != nil {
		return err
	}

	takes := func(h *host) bool {
		return slices.ContainsFunc(nodes, func(n object.Node) bool {
			return n.Description.Hostname == h.cfg.Name && n.Spec.Availability != swarm.NodeAvailabilityDrain
		})
	}

	slots := map[string][]string{}
	for _, h := range on {
		if n := len(h.running()); n > 0 && !takes(h) {
			return fmt.Errorf("%d replicas run on %s, which is drained", n, h.cfg.Name)
		}
		for _, c := range h.running() {
			id := c.Config.Labels[object.LabelService]
			slots[id] = append(slots[id], strings.Split(c.Config.Labels[object.LabelTaskName], ".")[1])
		}
	}

	var errs []error
	for _, v := range services {
		have := slots[v.ID]
		delete(slots, v.ID)
		slices.Sort(have)
		want := *v.Spec.Mode.Replicated.Replicas
		if !slices.ContainsFunc(on, func(h *host) bool { return takes(h) && (v.Spec.Name != database || h == s.dataHost()) }) {
			want = 0
		}
		if len(have) != int(want) || len(slices.Compact(slices.Clone(have))) != len(have) {
			errs = append(errs, fmt.Errorf("%s: slots %v run, want %d", v.Spec.Name, have, want))
		}
	}

	if len(slots) > 0 {
		errs = append(errs, fmt.Errorf("tasks run whose services have gone: %v", slots))
	}
	return errors.Join(errs...)
}

// running are the containers that run on a host, by name.
func (h *host) running() (out []container.InspectResponse) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.containers {
		if c.State.Status == container.StateRunning {
			out = append(out, c.InspectResponse)
		}
	}
	slices.SortFunc(out, func(a, b container.InspectResponse) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// healed expects a single cluster. As an operator would, it makes split-off hosts rejoin the first host.
func (s *simulation) healed() error {
	first := s.hosts[0].cluster
	leader, _ := first.LocalStore.Leader()
	for _, h := range s.hosts {
		for _, e := range h.cluster.Peers.OtherEpochs() {
			if e.How == fence.Split && h != s.hosts[0] && e.Epoch == first.View.Epoch() {
				if h.cluster.Recovery.Rejoin(s.t.Context(), string(e.ID)) == nil { // again, if it fails
					break
				}
			}
		}
		l, led := h.cluster.LocalStore.Leader()
		if !led || l != leader || h.cluster.View.Epoch() != first.View.Epoch() || len(h.alive()) != len(s.hosts) {
			return fmt.Errorf("%s hears %v and follows %q in epoch %s, host1 %q in %s", h.cfg.Name, h.alive(), l, h.cluster.View.Epoch(), leader, first.View.Epoch())
		}
	}
	return nil
}

// settled wants services to be as users were told, and nothing to be left of what is over.
func (s *simulation) settled() error {
	ctx, view := s.t.Context(), s.hosts[0]
	errs := []error{s.replicas(view, s.hosts)}
	services, err := object.Services(ctx, view.cluster.LocalStore.Store(), true)
	if err != nil {
		return err
	}

	have, addresses := map[string]int{}, map[string]netip.Addr{}
	for _, v := range services {
		have[v.Spec.Name] = int(*v.Spec.Mode.Replicated.Replicas)
		addresses[fmt.Sprintf(leased, v.ID)] = v.Endpoint.VirtualIPs[0].Addr.Addr()
		errs = append(errs, s.runsItsImage(v))
		stranded := v.Spec.Name == database && len(s.dataHost().running()) == 0 // by a drain, or replicas has complained
		if u := v.Update; u != nil && u.State == swarm.UpdateStateUpdating && !stranded {
			errs = append(errs, fmt.Errorf("%s is being updated", v.Spec.Name))
		}
	}

	for name, want := range s.desired {
		if want >= 0 && have[name] != want {
			errs = append(errs, fmt.Errorf("%s is to have %d replicas, a user was told %d", name, have[name], want))
		}
	}

	held, _, err := view.cluster.LocalStore.Store().Range(ctx, keyAddresses, true)
	if err != nil {
		return err
	}

	for _, p := range held {
		if a := addresses[string(p.Value)]; keyAddresses+a.String() != p.Key {
			errs = append(errs, fmt.Errorf("%s is held: %s, which has %s", p.Key, p.Value, a))
		}
		delete(addresses, string(p.Value))
	}

	if len(addresses) > 0 {
		errs = append(errs, fmt.Errorf("services have addresses that are free: %v", addresses))
	}

	for _, h := range s.hosts {
		errs = append(errs, h.told(), h.secrets())
		if h.isWorker() {
			errs = append(errs, h.share())
			continue
		}

		errs = append(errs, h.counts())
		left, err := h.cluster.Partitions.UnmergedObjects(ctx)
		if len(left) > 0 {
			err = fmt.Errorf("%s has yet to look at %d services of a side that it has given up", h.cfg.Name, len(left))
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// told wants the cluster to know of the host's replicas what is true.
func (h *host) told() error {
	tasks, err := object.Tasks(h.sim.t.Context(), h.cluster.LocalStore.Store(), false)
	if err != nil {
		return err
	}
	runs := map[string]bool{}
	for _, c := range h.running() {
		runs[c.Config.Labels[object.LabelTaskID]] = true
	}
	for _, t := range tasks {
		if t.Node == string(h.cluster.View.Self().ID) && runs[t.DockerID()] != (t.State() == swarm.TaskStateRunning) {
			return fmt.Errorf("%s is told to be %s, and runs on %s: %v", t.ContainerName(), t.State(), h.cfg.Name, runs[t.DockerID()])
		}
	}
	return nil
}

// secrets wants a host to have those of the tasks that run there, and no other.
func (h *host) secrets() error {
	tasks, err := object.Tasks(h.sim.t.Context(), h.cluster.LocalStore.Store(), store.ReadLocal)
	if err != nil {
		return err
	}
	storedIDs := map[string]string{}
	for _, t := range tasks {
		storedIDs[t.DockerID()] = t.ID
	}

	var need []string
	for _, c := range h.running() {
		dockerID := c.Config.Labels[object.LabelTaskID]
		need = append(need, dockerID, storedIDs[dockerID])
	}
	for _, task := range h.files().List() {
		if !slices.Contains(need, task) {
			return fmt.Errorf("%s has the secrets of task %s, which does not run there", h.cfg.Name, task)
		}
	}
	return nil
}

// share wants a worker's store to hold the secret only while a container there uses it.
func (h *host) share() error {
	_, has, err := store.Get(h.sim.t.Context(), h.cluster.LocalStore.Store(), object.KeySecret+h.sim.secret, false)
	if uses := len(h.files().List()) > 0; err == nil && has != uses {
		return fmt.Errorf("the worker %s has the secret: %v, and uses it: %v", h.cfg.Name, has, uses)
	}
	return err
}

// String describes each host's view of the cluster and its containers.
func (s *simulation) String() string {
	var b strings.Builder
	for _, h := range s.hosts {
		if !h.up() {
			fmt.Fprintf(&b, "%s is down\n", h.cfg.Name)
			continue
		}
		l, _ := h.cluster.LocalStore.Leader()
		fmt.Fprintf(&b, "%s %s hears %v, follows %s in epoch %s\n", h.cfg.Name, h.cluster.View.Self().ID, h.alive(), l, h.cluster.View.Epoch())
		h.mu.Lock()
		for id, c := range h.containers {
			fmt.Fprintf(&b, "  container %s: %s %d\n", id, c.State.Status, c.State.ExitCode)
		}
		h.mu.Unlock()
	}

	tasks, _ := object.Tasks(context.Background(), s.hosts[0].cluster.LocalStore.Store(), false)
	slices.SortFunc(tasks, object.Older)
	for _, t := range tasks {
		fmt.Fprintf(&b, "task %s on %s v%d: %s, desired %s, replaces %s %s%s\n", t.ContainerName(), t.Node, t.Version, t.State(), t.Desired, t.Replaces, t.Waiting, t.Why)
	}
	return b.String()
}
