package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/registry"
	"github.com/minictl/minictl/testing/visitor"
	"github.com/minictl/minictl/testing/visitor/outage"
)

// expected is a container's state as acknowledged by its daemon.
type expected struct {
	sure    bool // false if a call's outcome is unknown, which voids the other fields
	exists  bool
	running bool
	nets    map[string]bool // by name
}

// world is one cluster under one plan.
type world struct {
	lab *lab.Lab
	log func(string)
	// patience is how long a healed cluster may take to converge.
	patience    time.Duration
	hosts       []*lab.Host
	daemons     []*daemon
	clones      []*lab.Host // switched off, but for the last during its accident
	encrypted   bool
	roles       roles
	image       string // in the lab's registry, so that no daemon asks a public one
	daemonFlags []string
	before      []lab.Snapshot
	history     *history
	visitor     *visitor.Visitor
	count       counts

	ledgerHost int    // has the ledger's volume
	ledgerLog  string // its content as last seen

	mu         sync.Mutex
	containers map[string]*expected
	mustExist  map[string]bool     // networks that were created, with no removal attempted since
	secret     string              // ID of the services' secret
	wanted     map[string]int      // acknowledged replicas, by service name
	last       map[int][]container // by host: as last seen
	off        map[int]bool        // without power
	recovered  bool                // in this episode
	violations []error
}

// counts holds the statistics for the report.
type counts struct {
	mu      sync.Mutex
	calls   map[string]int
	refused map[string]int
	settled []time.Duration // time to converge after each healing
	outages []outage.Outage
}

func (c *counts) settle(took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settled = append(c.settled, took)
}

func (c *counts) add(m *map[string]int, key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *m == nil {
		*m = map[string]int{}
	}
	(*m)[key]++
}

func (c *counts) merge(o *counts) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for k, n := range o.calls {
		for range n {
			c.add(&c.calls, k)
		}
	}

	c.outages = append(c.outages, o.outages...)
	for _, took := range o.settled {
		c.settle(took)
	}

	for k, n := range o.refused {
		for range n {
			c.add(&c.refused, k)
		}
	}
}

func (w *world) violate(format string, a ...any) {
	err := fmt.Errorf(format, a...)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.violations = append(w.violations, err)
	w.log("VIOLATION: " + err.Error())
}

// movedBy is the distance between a host's two addresses. It exceeds the number of hosts.
const movedBy = 40

// newWorld boots hosts and joins them.
func newWorld(ctx context.Context, tb lab.TB, o options, is roles, began time.Time, log func(string)) (*world, error) {
	w := &world{
		patience:   o.patience,
		encrypted:  o.encrypt == "yes",
		lab:        lab.New(tb),
		log:        log,
		roles:      is,
		history:    newHistory(),
		containers: map[string]*expected{},
		mustExist:  map[string]bool{},
		wanted:     map[string]int{},
		last:       map[int][]container{},
		off:        map[int]bool{},
	}
	if slices.Contains(o.accidents, opClock) {
		bin, err := lab.Built("minictl-failpoint")
		if err != nil {
			return nil, err
		}
		w.lab.UseDaemon(bin)
	}

	outside := w.lab.Client("outside")
	registryAddr, err := startRegistry(ctx, outside)
	if err != nil {
		return nil, err
	}
	w.image = registryAddr + "/busybox"
	w.daemonFlags = []string{"--debug", "--insecure-registry", registryAddr}

	for i := range is {
		h := w.lab.Host(fmt.Sprint("host", i+1))
		h.Daemon(w.daemonFlags...)
		if i == 0 {
			h.MustMinictl("load", "-q", "-i", filepath.Join(o.images, "busybox.tar"))
			h.MustMinictl("tag", "busybox", w.image)
			h.MustMinictl("push", w.image)
		}
		h.MustMinictl("pull", w.image)
		w.hosts, w.daemons = append(w.hosts, h), append(w.daemons, newDaemon(h, log))
	}

	if err := w.daemons[0].call(ctx, "POST", "/cluster/init", map[string]any{"AdvertiseAddr": "eth0", "Encrypt": w.encrypted}, nil); err != nil {
		return nil, err
	}

	if err := w.serve(ctx, 0, 0); err != nil {
		return nil, err
	}
	for i := 1; i < len(is); i++ {
		if err := w.join(ctx, i, 0); err != nil {
			return nil, err
		}
	}

	if err := w.oneCluster(ctx, w.patience); err != nil {
		return nil, err
	}

	if o.fastPath {
		log(w.hosts[0].MustMinictl("cluster", "update", "--fast-path"))
	}

	for _, h := range w.hosts {
		w.before = append(w.before, traces(h))
	}
	if err := w.setUpServices(ctx); err != nil {
		return nil, err
	}

	visitor.CreateSite(w.hosts[0], w.image)
	w.visitor = visitor.Start(ctx, tb, visitor.Config{Outside: outside, Hosts: w.hosts, Limits: o.limits, Began: began, Log: log})
	return w, w.setUpLedger(ctx)
}

// startRegistry runs a registry on a machine of the lab, and returns its address.
func startRegistry(ctx context.Context, machine *lab.Host) (addr string, err error) {
	r, err := registry.Prepare(ctx, machine.Dir(), registry.Options{Listen: machine.Addr().String() + ":5000", Dial: machine.Dial})
	if err != nil {
		return "", err
	}
	machine.Start(r.Args()...)
	return r.Addr, r.Await(nil)
}

func (w *world) join(ctx context.Context, host, via int) error {
	var t struct{ Token string }
	if err := w.daemons[via].call(ctx, "GET", "/cluster/token?role="+w.roles.of(host), nil, &t); err != nil {
		return fmt.Errorf("token of host%d: %w", via+1, err)
	}
	err := w.daemons[host].call(ctx, "POST", "/cluster/join", map[string]string{"Token": t.Token, "Remote": w.hosts[via].Addr().String()}, nil)
	if err != nil {
		return fmt.Errorf("join host%d through host%d: %w", host+1, via+1, err)
	}
	return w.serve(ctx, host, via)
}

// serve has a host answer for routes whatever its role, since the visitor comes through all hosts.
func (w *world) serve(ctx context.Context, host, via int) error {
	return w.eventually(ctx, w.patience, func() error {
		var n swarm.Node
		if err := w.daemons[via].call(ctx, "GET", fmt.Sprintf("/nodes/host%d", host+1), nil, &n); err != nil {
			return err
		}
		n.Spec.Labels = map[string]string{"io.minictl.edge": "true"}
		return w.daemons[via].call(ctx, "POST", fmt.Sprintf("/nodes/%s/update?version=%d", n.ID, n.Version.Index), n.Spec, nil)
	})
}

// episode runs the rounds, heals and checks the cluster, and applies the changes of membership and role, and the accident.
func (w *world) episode(ctx context.Context, e episode) {
	w.recovered = false
	w.play(ctx, e.rounds)
	if ctx.Err() != nil {
		return
	}

	w.settle(ctx)
	if e.membership != nil && len(w.violations) == 0 {
		s := w.roles.fit(*e.membership)
		w.log(s.String())
		w.member(ctx, s)
		w.settle(ctx)
	}

	if e.role != nil && len(w.violations) == 0 {
		w.log(e.role.String())
		w.changeRole(ctx, *e.role)
		w.settle(ctx)
	}

	if e.accident != nil && len(w.violations) == 0 {
		w.log(strings.ToUpper(e.accident.String()))
		w.suffer(ctx, *e.accident)
		if len(w.violations) == 0 {
			w.settle(ctx)
		}
	}
}

// play runs one round after the other.
func (w *world) play(ctx context.Context, rounds []round) {
	for _, r := range rounds {
		if ctx.Err() != nil {
			return
		}
		w.log(r.String())
		w.round(ctx, r)
		w.checkUniqueAddrs(ctx)
	}
}

// round runs the steps concurrently. Faults run on this goroutine, because a Lab is not safe for concurrent use.
func (w *world) round(ctx context.Context, r round) {
	var wg sync.WaitGroup
	for i, s := range r.users {
		wg.Go(func() {
			pause(ctx, s.wait)
			w.user(ctx, i, s)
		})
	}
	if r.fault != nil {
		pause(ctx, r.fault.wait)
		w.fault(ctx, *r.fault)
	}
	wg.Wait()
	pause(ctx, r.linger)
}

func pause(ctx context.Context, ms int) {
	select {
	case <-time.After(time.Duration(ms) * time.Millisecond):
	case <-ctx.Done():
	}
}

// expectation returns a container's expected state. w.mu must be held.
func (w *world) expectation(name string) *expected {
	k := w.containers[name]
	if k == nil {
		k = &expected{sure: true, nets: map[string]bool{}}
		w.containers[name] = k
	}
	return k
}

// outcome counts a call's result and reports whether it is definite: success or a 4xx response.
func (w *world) outcome(s step, err error) (definite bool) {
	w.count.add(&w.count.calls, s.op)
	if err == nil {
		return true
	}

	code := codeOf(err)
	if code == 499 {
		w.violate("%s: the daemon says that whoever waits has gone: %w", s, err)
	}

	if code != 0 {
		w.count.add(&w.count.refused, fmt.Sprintf("%s %d %s", s.op, code, shape(err.Error())))
	} else {
		w.count.add(&w.count.refused, s.op+" without an answer")
	}

	w.log(fmt.Sprintf("  %s: %v", s, err))
	if errors.Is(err, context.DeadlineExceeded) && !w.isDown(s.host) {
		w.violate("%s: no answer in %v", s, callTime)
	}
	if code == http.StatusInternalServerError {
		w.violate("%s: %v", s, err)
	}
	return code != 0 && code < 500
}

// shape truncates a message and masks its digits, so that similar errors are counted together.
func shape(s string) string {
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return '#'
		}
		return r
	}, s[:min(len(s), 160)])
}

func (w *world) isDown(host int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.off[host] || w.hosts[host].Running() == nil
}

// unseen forgets a container's last observed state, because it is about to change and the host may die before the next
// observation. It does nothing if the daemon is down.
func (w *world) unseen(host int, name string) {
	if w.isDown(host) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last[host] = slices.DeleteFunc(slices.Clone(w.last[host]), func(b container) bool { return strings.TrimPrefix(b.Name, "/") == name })
}

// eventually polls ok until it returns nil or the time is up.
func (w *world) eventually(ctx context.Context, within time.Duration, ok func() error) error {
	began, said := time.Now(), 5*time.Second
	deadline := began.Add(within)
	for {
		err := ok()
		if waited := time.Since(began); err != nil && waited > said {
			w.log(fmt.Sprintf("  not yet: %v", err))
			said = 2 * waited
		}
		if err == nil || time.Now().After(deadline) || ctx.Err() != nil {
			return err
		}
		pause(ctx, 200)
	}
}

// settle heals all faults and checks that the cluster converges.
func (w *world) settle(ctx context.Context) {
	w.lab.HealAll()
	for i := range w.hosts {
		w.setClock(i, 0)
		w.boot(i)
	}

	began := time.Now()
	w.log("healed")
	if err := w.oneCluster(ctx, w.patience); err != nil {
		w.violate("after healing: %w", err)
		return
	}

	if err := w.removeOrphans(ctx); err != nil {
		w.violate("after healing: %w", err)
	}

	w.checkDurable(ctx)
	if err := w.eventually(ctx, w.patience, func() error { return w.checkConverged(ctx) }); err != nil {
		w.violate("after healing: %w", err)
	}

	w.checkUniqueAddrs(ctx)
	w.checkLedger()
	w.knowServices(ctx)
	w.log("  names, rows, books and services are right")
	w.checkConnectivity(ctx)
	took := time.Since(began)
	w.count.settle(took)
	w.log(fmt.Sprintf("whole after %v", took.Round(time.Millisecond)))
	w.checkVisits(ctx)
}

// located checks that every host knows h's current address.
func (w *world) located(ctx context.Context, h *lab.Host) error {
	for i, d := range w.daemons {
		s, err := d.status(ctx)
		if err != nil {
			return err
		}
		for _, n := range s.Nodes {
			if at, _, _ := strings.Cut(n.Addr, ":"); n.Name == h.Name() && at != h.Addr().String() {
				return fmt.Errorf("host%d: %s is at %s, should be at %s", i+1, n.Name, n.Addr, h.Addr())
			}
		}
	}
	return nil
}

// finish removes everything and checks that nothing is left behind.
func (w *world) finish(ctx context.Context) {
	for _, h := range w.hosts {
		now := h.Addr().As4()
		if now[3] < movedBy {
			continue
		}
		now[3] -= movedBy // restore the address for the snapshot comparison
		h.Renumber(netip.AddrFrom4(now))
		err := w.eventually(ctx, w.patience, func() error { return w.located(ctx, h) })
		if err == nil {
			err = w.oneCluster(ctx, w.patience)
		}
		if err != nil {
			w.violate("clean up: %w", err)
		}
	}

	w.log("all removed")
	for i, d := range w.daemons {
		for slot := range slotsPerHost {
			err := d.call(ctx, "DELETE", "/containers/"+containerName(i, slot)+"?force=1", nil, nil)
			if err != nil && codeOf(err) != http.StatusNotFound {
				w.violate("clean up: rm %s: %w", containerName(i, slot), err)
			}
		}
	}

	w.tearDownServices(ctx)
	for n := range networks {
		err := w.eventually(ctx, w.patience, func() error {
			err := w.daemons[w.roles.manager(0)].call(ctx, "DELETE", "/networks/"+netName(n), nil, nil)
			if codeOf(err) == http.StatusNotFound {
				return nil
			}
			return err
		})
		if err != nil {
			w.violate("clean up: network rm %s: %w", netName(n), err)
		}
	}

	for i, h := range w.hosts {
		err := w.eventually(ctx, w.patience, func() error {
			if diff := lab.Diff(w.before[i], traces(h)); diff != "" {
				return errors.New(diff)
			}
			return nil
		})
		if err != nil {
			w.violate("%s: left behind:\n%w", h.Name(), err)
		}
	}
}

// traces returns a host's snapshot without eth0, which a power cut recreates, and without other programs' mounts.
func traces(h *lab.Host) lab.Snapshot {
	s := h.Snapshot()
	for i := range s {
		s[i].Lines = slices.DeleteFunc(s[i].Lines, func(l string) bool {
			return s[i].Title == "links" && strings.Contains(l, " eth0@") || s[i].Title == "mounts" && strings.HasPrefix(l, "/tmp/") && !strings.Contains(l, h.Dir())
		})
	}
	return s
}

// sortedNames returns a map's sorted keys.
func sortedNames[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
