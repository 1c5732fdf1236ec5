package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/replica/voters"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/testing/memnet"
	"github.com/minictl/minictl/testing/seeds"
	"github.com/minictl/minictl/testing/tier"
)

// TestSimulation has clusters of several hosts allocate addresses, found networks and publish endpoints while links are cut,
// hosts crash, take the cluster over, leave, are removed and join again, in virtual time and a network in memory. No address
// is ever held twice; what was acknowledged stays; each epoch's history has an order that explains it; and when all is
// healed the hosts are one cluster, in which every host has every other's records. Meanwhile clocks step and hosts hang. Then
// the cluster meets the accidents of simaccident_test.go, one at a time. Clusters with an odd seed are encrypted.
//
// MINICTL_SIM_SEED takes another seed than 1. The plan of faults is the same again; how goroutines interleave is not.
// MINICTL_SIM_HOSTS makes it one cluster of that size, of which MINICTL_SIM_WORKERS are workers. 50 hosts keep a processor busy
// for minutes.
func TestSimulation(t *testing.T) {
	tier.Release(t)
	seed := seeds.First(t)

	sizes := []simSize{
		{hosts: 2}, {hosts: 3}, {hosts: 4}, {hosts: 5}, {hosts: 7},
		{hosts: 3, workers: 2}, {hosts: 4, workers: 2}, {hosts: 6, workers: 3}, {hosts: 4, workers: 2, dialOut: true},
	}
	if n, err := strconv.Atoi(os.Getenv("MINICTL_SIM_HOSTS")); err == nil {
		workers, _ := strconv.Atoi(os.Getenv("MINICTL_SIM_WORKERS"))
		sizes = []simSize{{hosts: n, workers: workers}}
	}

	for i, size := range sizes {
		seed := seed + uint64(i)
		size.encrypted = size.dialOut || seed%2 == 1
		t.Run(fmt.Sprintf("%d hosts, %d workers, seed %d, encrypted %v", size.hosts, size.workers, seed, size.encrypted), func(t *testing.T) {
			dir := memDir(t)
			var s *simulation
			synctest.Test(t, func(t *testing.T) { s = simulate(t, dir, seed, size) })
			s.linear(t) // outside: the search has a time limit, and in there time stands still
		})
	}
}

// simSize counts all hosts, and the workers among them, which come last.
type simSize struct {
	hosts, workers int
	dialOut        bool // each worker is behind a router, whose address is its simHost.addr
	encrypted      bool
}

// memDir returns a directory in memory, so that fifty hosts do not wait for a disk.
func memDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "minictl-sim")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// simulation is what all goroutines of one share.
type simulation struct {
	t     *testing.T
	net   *memnet.Net
	hosts []*simHost
	size  simSize // zero if all are managers
	began time.Time
	first string // epoch

	tunnels *fakeTunnels // nil unless the cluster is encrypted
	calm    bool         // no operator takes over, leaves or removes

	mu       sync.Mutex
	holders  map[string]int    // by address: who was told that it has it
	networks map[string]string // acknowledged, by key: the epoch they were made in
	history  map[simPart][]porcupine.Operation
	did      map[string]int

	changed func(*simHost)     // asked when a host's members have changed; may be nil
	step    func(string) error // every host's Config.Step
}

const simNetwork = "n1"

func simulate(t *testing.T, dir string, seed uint64, size simSize) *simulation {
	s := &simulation{t: t, size: size, net: memnet.New(), began: time.Now(), holders: map[string]int{}, networks: map[string]string{}, history: map[simPart][]porcupine.Operation{}, did: map[string]int{}}
	defer s.closeAll()
	if size.encrypted {
		s.tunnels = newTunnels()
	}

	for i := range size.hosts {
		s.add(dir, seed, i)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var users, faults sync.WaitGroup
	for _, h := range s.hosts {
		users.Go(func() { h.use(ctx) })
	}

	faults.Go(func() { s.harm(ctx, rand.New(rand.NewPCG(seed, 1<<32))) })
	faults.Go(func() { s.disturb(ctx, rand.New(rand.NewPCG(seed, 2<<32))) })
	pass(2 * time.Minute)
	cancel()
	users.Wait()
	faults.Wait()
	s.heal()
	s.suffer(rand.New(rand.NewPCG(seed, 3<<32)))
	t.Log(s.did)
	return s
}

// newHost adds a host that is switched off.
func (s *simulation) newHost(dir string, seed uint64, i int) *simHost {
	h := &simHost{
		sim: s, index: i, rng: rand.New(rand.NewPCG(seed, uint64(i))), turn: make(chan struct{}, 1), tried: map[string]bool{}, holds: map[string]simHold{},
		addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 9, 0, byte(i + 1)}), ControlPort),
	}

	h.cfg = Config{
		Dir: filepath.Join(dir, fmt.Sprint(i)), Name: fmt.Sprintf("host%02d", i+1), Version: "test",
		Log: slog.New(slog.DiscardHandler), Step: s.step, Kinds: testKinds(),
	}

	h.plugIn()
	if os.Getenv("CLUSTER_TEST_LOG") != "" {
		h.cfg.Log = testLog(s.t, h.cfg.Name)
	}

	s.hosts = append(s.hosts, h)
	return h
}

// add boots a host and joins it to the first.
func (s *simulation) add(dir string, seed uint64, i int) {
	h := s.newHost(dir, seed, i)
	err := h.boot()
	switch {
	case err != nil:
	case i == 0:
		err = h.cluster.Membership.Init(s.t.Context(), h.initOptions(h.cluster, true))
	default:
		err = h.join(s.t.Context(), s.hosts[0])
	}
	if err != nil {
		s.t.Fatal(err)
	}

	h.epoch = h.cluster.View.Epoch()
	if i == 0 {
		s.first = h.epoch
		s.addNetwork(h)
	}
}

// addNetwork stores the network, without which workers get no address.
func (s *simulation) addNetwork(h *simHost) {
	network := store.Op{Key: keyspace.NetworkPrefix + simNetwork, Value: []byte("{}")}
	if _, err := h.cluster.LocalStore.Store().Txn(s.t.Context(), store.Txn{Then: []store.Op{network}}); err != nil {
		s.t.Error(err)
	}
}

func (s *simulation) managers() []*simHost { return s.hosts[:len(s.hosts)-s.size.workers] }

// crash is the end of a daemon that cannot say goodbye: it is cut off first.
func (s *simulation) crash(h *simHost) {
	c := h.end()
	if c == nil {
		return
	}
	s.cutOff(h, true)
	if err := c.Close(); err != nil {
		s.t.Errorf("close %s: %v", h.cfg.Name, err)
	}
	s.cutOff(h, false)
}

func (s *simulation) cutOff(h *simHost, on bool) {
	s.net.Change(func(cuts map[memnet.Link]bool) {
		for _, o := range s.hosts {
			if o != h {
				cuts[memnet.Link{h.addr.Addr(), o.addr.Addr()}], cuts[memnet.Link{o.addr.Addr(), h.addr.Addr()}] = on, on
			}
		}
	})
}

func (s *simulation) closeAll() {
	s.healNet()
	var wg sync.WaitGroup
	for _, h := range s.hosts {
		wg.Go(func() {
			if c := h.up(); c != nil {
				c.Close()
			}
		})
	}
	wg.Wait()
	pass(time.Minute) // what waits for a timer ends
}

func (s *simulation) healNet() {
	s.net.Change(func(cuts map[memnet.Link]bool) { clear(cuts) })
}

func (s *simulation) count(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.did[what]++
}

// harm cuts links and crashes hosts, each for some seconds.
func (s *simulation) harm(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		h := s.hosts[rng.IntN(len(s.hosts))]
		wait := time.Duration(1+rng.IntN(10000)) * time.Millisecond
		switch n := rng.IntN(10); {
		case n < 3:
			side := rng.Uint64()
			s.count("partitions")
			s.net.Change(func(cuts map[memnet.Link]bool) {
				for i, a := range s.hosts {
					for j, b := range s.hosts {
						cuts[memnet.Link{a.addr.Addr(), b.addr.Addr()}] = side>>(i%64)&1 != side>>(j%64)&1
					}
				}
			})
		case n < 4: // one direction of one host
			s.count("one-way cuts")
			s.net.Change(func(cuts map[memnet.Link]bool) {
				for _, o := range s.hosts {
					cuts[memnet.Link{h.addr.Addr(), o.addr.Addr()}] = o != h
				}
			})
		case n < 6:
			s.healNet()
		case h.up() == nil:
			if err := h.boot(); err != nil {
				s.t.Errorf("%s: %v", h.cfg.Name, err)
			}
		default:
			s.count("crashes")
			s.crash(h)
		}
		sleep(ctx, wait)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// heal ends all faults, boots the hosts that are down, and waits until all form one cluster.
func (s *simulation) heal() {
	s.healNet()
	for _, h := range s.hosts {
		if err := h.boot(); err != nil {
			s.t.Fatal(err)
		}
	}

	healed := time.Now()
	err := s.await(s.whole)
	s.did["ms until whole"] = int(time.Since(healed).Milliseconds())
	if err == nil {
		err = s.await(s.kept)
	}
	if err != nil {
		s.t.Errorf("after healing: %v\n%s", err, s.tell())
	}
}

// tell says how each host sees the cluster.
func (s *simulation) tell() string {
	var b strings.Builder
	for _, h := range s.hosts {
		c := h.cluster
		fmt.Fprintf(&b, "%s %s epoch %s, outside %v, refused %q, other epochs %+v:\n", h.cfg.Name, c.View.Self().ID, c.View.Epoch(), h.isOutside(), c.Peers.Refused(), c.Peers.OtherEpochs())
		for _, m := range c.View.Members() {
			fmt.Fprintf(&b, "    %s %s alive %v voter %v leader %v\n", m.Name, m.ID, m.Alive(), m.Voter, m.Leader)
		}
	}
	return b.String()
}

// simPatience bounds a healed cluster's recovery, in virtual time. Most of it goes to the operators, who watch a host
// for several rounds before they act. simRound bounds one host's turn in a round.
const (
	simPatience = 2 * time.Minute
	simRound    = time.Second
)

// await runs every host's engine and operator until ok returns nil.
func (s *simulation) await(ok func() error) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), simPatience)
	defer cancel()

	for {
		s.beginAgain()
		var all sync.WaitGroup
		round, done := context.WithTimeout(ctx, simRound)
		for _, h := range s.hosts {
			all.Go(func() { h.mend(round, h.cluster, true) })
		}
		all.Wait()
		done()
		err := ok()
		if err == nil || ctx.Err() != nil {
			return err
		}
		sleep(ctx, 100*time.Millisecond)
	}
}

// beginAgain has the first host create a new cluster if every manager has left or been removed.
func (s *simulation) beginAgain() {
	first := s.hosts[0]
	if first.cluster.View.Clustered() || slices.ContainsFunc(s.managers(), func(h *simHost) bool { return !h.isOutside() }) {
		return
	}
	if err := first.cluster.Membership.Init(s.t.Context(), first.initOptions(first.cluster, true)); err != nil {
		s.t.Error(err)
	}
	s.addNetwork(first)
	first.setOutside(false)
	first.epoch = ""
	s.count("begun again")
}

// inside is the first manager that is in a cluster: it is where an operator sits when all is healed.
func (s *simulation) inside() *simHost {
	i := max(slices.IndexFunc(s.managers(), func(h *simHost) bool { return !h.isOutside() }), 0)
	return s.hosts[i]
}

// whole wants one cluster of all hosts, in which every host knows what every other has published.
func (s *simulation) whole() error {
	var errs []error
	want := s.published()
	first := s.hosts[0].cluster
	leader, _ := first.LocalStore.Leader()
	for _, h := range s.hosts {
		l, ok := h.cluster.LocalStore.Leader()
		if !ok || l != leader || h.cluster.View.Epoch() != first.View.Epoch() {
			errs = append(errs, fmt.Errorf("%s follows %q in %s, %s %q in %s", h.cfg.Name, l, h.cluster.View.Epoch(), s.hosts[0].cfg.Name, leader, first.View.Epoch()))
		}

		members, votes := h.cluster.View.Members(), 0
		for _, m := range members {
			if !m.Alive() {
				errs = append(errs, fmt.Errorf("%s sees %s down", h.cfg.Name, m.Name))
			}
			if m.Voter {
				votes++
			}
		}

		if len(members) != len(s.hosts) || votes != voters.Target(len(s.managers())) {
			errs = append(errs, fmt.Errorf("%s sees %d members, %d voters", h.cfg.Name, len(members), votes))
		}

		errs = append(errs, s.tunnelled(h))

		var got []string
		for _, r := range h.cluster.Endpoints.Records(simNetwork) {
			got = append(got, fmt.Sprintf("%s at %s %v", r.Address, r.VTEP, r.Alive))
		}

		slices.Sort(got)
		if !slices.Equal(got, want) {
			errs = append(errs, fmt.Errorf("%s has the records %v, want %v", h.cfg.Name, got, want))
		}
	}
	return errors.Join(errs...)
}

// tunnelled wants a host of an encrypted cluster to encrypt, and to agree with every other on their keys.
func (s *simulation) tunnelled(h *simHost) error {
	if s.tunnels == nil {
		return nil
	}

	reached := s.tunnels.reached(h.cluster.View.Self().ID)
	for _, o := range s.hosts {
		if o != h && (!h.cluster.Encryption.Keys().Encrypted || !slices.Contains(reached, o.cluster.View.Self().ID)) {
			return fmt.Errorf("%s has no tunnel to %s", h.cfg.Name, o.cfg.Name)
		}
	}
	return nil
}

// published is what all hosts have told.
func (s *simulation) published() []string {
	var out []string
	for _, h := range s.hosts {
		for addr := range h.holds {
			out = append(out, fmt.Sprintf("%s at %s true", addr, h.advertised().Addr()))
		}
	}
	slices.Sort(out)
	return out
}

// kept checks that the store holds exactly the addresses in use, and every acknowledged network.
func (s *simulation) kept() error {
	st := s.hosts[0].cluster.LocalStore.Store()
	pairs, _, err := st.Range(s.t.Context(), simKey(""), true)
	if err != nil {
		return err
	}

	owners := map[string]string{}
	for _, h := range s.hosts {
		for a, x := range h.holds {
			owners[a] = x.owner
		}
	}

	var errs []error
	for _, p := range pairs {
		a := strings.TrimPrefix(p.Key, simKey(""))
		if owners[a] != string(p.Value) {
			errs = append(errs, fmt.Errorf("%s has the key of %s, should have that of %q", a, p.Value, owners[a]))
		}
		delete(owners, a)
	}

	for a, owner := range owners {
		errs = append(errs, fmt.Errorf("%s is %s's and has no key", a, owner))
	}

	for key, epoch := range s.networks {
		_, ok, err := store.Get(s.t.Context(), st, key, true)
		if err == nil && !ok {
			err = fmt.Errorf("%s, made in epoch %s, is not there", key, epoch)
		}
		errs = append(errs, err)
	}

	if s.hosts[0].cluster.Partitions.RecoveryPending() {
		errs = append(errs, fmt.Errorf("%s thinks that hosts from before a takeover are missing: %+v", s.hosts[0].cfg.Name, s.hosts[0].cluster.View.Status()))
	}
	return errors.Join(errs...)
}

// hold books that a host was told it has an address.
func (s *simulation) hold(h *simHost, addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other, held := s.holders[addr]; held {
		s.t.Errorf("%s and %s have the address %s:%s", s.hosts[other].cfg.Name, h.cfg.Name, addr, s.story(func(p simPart) bool { return p.addr == addr }))
	}
	s.holders[addr] = h.index
}

func (s *simulation) letGo(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.holders, addr)
}

// forgive stops expecting the networks that only the lost host knew.
func (s *simulation) forgive(lost *simHost) {
	s.mu.Lock()
	defer s.mu.Unlock()

	known := map[string]bool{}
	for _, h := range s.managers() {
		c := h.up()
		if h == lost || c == nil || h.isOutside() || h.isLeaving() { // who is to come in again anew knows nothing then
			continue
		}
		pairs, _, _ := c.LocalStore.Store().Range(s.t.Context(), keyspace.NetworkPrefix, false)
		before, _ := c.stash.Load()
		for _, p := range pairs {
			known[p.Key] = true
		}
		for _, p := range before {
			known[p.Key] = true
		}
	}
	maps.DeleteFunc(s.networks, func(key, _ string) bool { return !known[key] })
}

type simCall struct{ addr, op, owner string }

type simAnswer struct {
	ok, unknown bool
	owner       string
}

// simPart is what has a history of its own: an address in an epoch.
type simPart struct{ epoch, addr string }

// call records a call in the history of the caller's epoch. If the epoch changed meanwhile, the outcome is unknown.
func (s *simulation) call(client int, c *Cluster, in simCall, do func() (simAnswer, error)) simAnswer {
	epoch, began := c.View.Epoch(), time.Since(s.began)
	out, err := do()
	if err != nil && !errdefs.IsConflict(err) {
		out = simAnswer{unknown: true}
	}

	booked, now := out, c.View.Epoch()
	if now != epoch {
		booked = simAnswer{unknown: true}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.did[in.op]++
	if out.unknown {
		s.did[in.op+" without an answer"]++
	}

	s.book(client, epoch, in, booked, began)
	if now != epoch {
		s.book(client, now, in, booked, began)
	}
	return out
}

func (s *simulation) book(client int, epoch string, in simCall, out simAnswer, began time.Duration) {
	part := simPart{epoch, in.addr}
	s.history[part] = append(s.history[part], porcupine.Operation{ClientId: client, Input: in, Output: out, Call: int64(began), Return: int64(time.Since(s.began))})
}

// wipe books that the cluster may free all that a host has.
func (s *simulation) wipe(h *simHost, c *Cluster) (end func()) {
	epoch, began := c.View.Epoch(), time.Since(s.began)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for addr := range h.tried {
			s.book(h.index, epoch, simCall{addr, "wipe", h.cfg.Name}, simAnswer{unknown: true}, began)
		}
	}
}

// wipeEverywhere books it in every epoch that there is, since a host may follow a takeover just before it leaves.
func (s *simulation) wipeEverywhere(h *simHost) (end func()) {
	ends := map[string]func(){}
	for _, o := range s.hosts {
		if c := o.up(); c != nil {
			ends[c.View.Epoch()] = s.wipe(h, c)
		}
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// wipeAll books it of a node that no host is any more; its name may be any host's.
func (s *simulation) wipeAll(c *Cluster) (end func()) {
	var ends []func()
	for _, h := range s.hosts {
		ends = append(ends, s.wipe(h, c))
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}
