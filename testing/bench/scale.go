package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/bench/report"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/testing/bench/usage"
	"github.com/minictl/minictl/testing/lab"
)

const (
	// scaleFactor is how much larger than usual a cluster is made.
	scaleFactor = 10
	// watchTime is longer than the longest period of a daemon's work, which is doctor's three minutes.
	watchTime = 190 * time.Second
)

// dimension is one way for a cluster to grow.
type dimension struct {
	what  string
	usual int
	hosts int // to begin with
	grow  func(s *site, size int) error
}

// usualHosts are managers in any case.
const usualHosts = 5

// moreHosts adds hosts with a role, and runs a container on each.
func moreHosts(role string) dimension {
	return dimension{"hosts, the further ones " + role + "s", usualHosts, usualHosts, func(s *site, size int) error {
		s.token = tokenFor(s.hosts[0], role)
		for len(s.hosts) < size && !s.clock.past(growthShare) {
			if _, err := s.join(s.boot()); err != nil {
				return err
			}
		}

		if err := s.calm(); err != nil {
			return err
		}
		return inParallel(len(s.hosts), func(i int) error { return s.sleeper(s.hosts[i], i) })
	}}
}

func moreContainers() dimension {
	return dimension{"containers on a host", 50, 2, func(s *site, size int) error {
		return inParallel(size, func(i int) error { return s.sleeper(s.hosts[0], i) })
	}}
}

// moreEndpoints leaves the first host, where everything is measured, with few of them.
func moreEndpoints() dimension {
	return dimension{"endpoints on a network", 100, 5, func(s *site, size int) error {
		return inParallel(size, func(i int) error { return s.sleeper(s.hosts[1+i%(len(s.hosts)-1)], i) })
	}}
}

func moreServices() dimension {
	return dimension{"services", 20, 3, func(s *site, size int) error {
		return inParallel(size, func(i int) error {
			return s.service("idle"+strconv.Itoa(i), "--publish", fmt.Sprintf("%d:80", 20000+i))
		})
	}}
}

// inParallel calls do with each number below n, a few at a time.
func inParallel(n int, do func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(4)
	for i := range n {
		g.Go(func() error { return do(i) })
	}
	return g.Wait()
}

// comparison measures a cluster of the usual size and a large one.
type comparison func(usual, large *site, add func(report.Figure)) error

// scale returns the part that compares two clusters: one of the usual size in a dimension, and one of many times that.
func (b *bench) scale(d dimension, comparisons ...comparison) func() error {
	return func() error {
		var both [2]*site
		clock, sizes := timetable{time.Now(), b.limit}, []int{d.usual, b.factor * d.usual}
		for i, size := range sizes {
			b.Logf("%s growing to %d %s", time.Now().Format(time.TimeOnly), size, d.what)
			s, err := b.newSite(d.hosts, "--metrics-addr", metricsAddr)
			if err != nil {
				return err
			}
			defer s.lab.Close()

			s.clock = clock
			if err := errors.Join(d.grow(s, size), s.awaitMembers()); err != nil {
				return fmt.Errorf("grow to %d %s: %w", size, d.what, err)
			}
			both[i] = s
		}

		if d.usual == d.hosts { // it grows in hosts, which -limit may have cut short
			sizes[1] = len(both[1].hosts)
		}
		b.Logf("%s grown to %d, in raft's term %.0f", time.Now().Format(time.TimeOnly), sizes[1], both[1].term())

		add := func(f report.Figure) {
			f.What, f.Against = fmt.Sprintf("%d %s: %s", sizes[1], d.what, f.What), strconv.Itoa(d.usual)
			b.table.Add(f)
		}

		var err error
		for _, compare := range comparisons {
			err = errors.Join(err, compare(both[0], both[1], add))
		}
		return err
	}
}

// scaleAll is scale with every comparison.
func (b *bench) scaleAll(d dimension) func() error {
	return b.scale(d, b.compareIdle, compareCommands, compareJoin, comparePort)
}

// Targets for a large cluster.
const (
	targetPortMs = 15000
	ratioJoin    = 5
)

// race times a step at the first host of each cluster in turn. After an error, the figure has the rounds before it.
func race(usual, large *site, what string, do func(*site) (float64, error)) (report.Figure, error) {
	took := map[*site]report.Sample{}
	step := func(s *site) error {
		if err := errors.Join(usual.calm(), large.calm()); err != nil {
			return err
		}

		v, err := do(s)
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		took[s] = append(took[s], v)
		return nil
	}

	var err error
	for round := 0; round == 0 || err == nil && round <= report.FewRounds && !large.clock.past(racesShare); round++ {
		err = report.Rounds(1, []*site{usual, large}, step)
	}

	few, many := took[usual], took[large]
	if len(few) > 1 && len(many) > 1 { // the first round has warmed the caches
		few, many = few[1:], many[1:]
	}
	return report.Figure{What: what, Values: many, Peer: few}, err
}

func compareCommands(usual, large *site, add func(report.Figure)) error {
	for _, m := range []struct {
		what string
		do   func(*site) (float64, error)
	}{
		{"`run --rm` on the overlay", func(s *site) (float64, error) { return s.time(runTrue(overlay)...) }},
		{"`ps`", func(s *site) (float64, error) { return s.time("ps") }},
		{"`service update` of one replica", (*site).update},
		{"a daemon's restart", (*site).restart},
	} {
		f, err := race(usual, large, m.what, m.do)
		if err != nil {
			return err
		}
		add(f)
	}
	return nil
}

func compareJoin(usual, large *site, add func(report.Figure)) error {
	f, err := race(usual, large, "`cluster join`", (*site).visit)
	f.Ratio = ratioJoin
	add(f)
	return err
}

func comparePort(usual, large *site, add func(report.Figure)) error {
	var took, elections [2]report.Sample
	var failed, busy error
	for i, s := range []*site{usual, large} {
		before := s.term()
		ms, err := s.openPort()
		failed, busy = errors.Join(failed, err), errors.Join(busy, s.calm()) // the hosts may still be writing each other's routes
		took[i], elections[i] = report.Sample{ms}, report.Sample{s.term() - before}
	}

	port := report.Figure{What: "a new service's port, until it is open on all hosts", Values: took[1], Peer: took[0], Target: targetPortMs}
	if failed != nil {
		port.What, port.Target = "a new service's port, until it was given up", 0
	}

	add(port)
	add(report.Figure{What: "… elections meanwhile", Values: elections[1], Peer: elections[0], Format: "%.0f", None: true})
	return errors.Join(failed, busy)
}

// compareIdle watches a host of each role in both clusters at once.
func (b *bench) compareIdle(usual, large *site, add func(report.Figure)) error {
	var idle [2][]report.Figure
	var g errgroup.Group
	for i, s := range []*site{usual, large} {
		g.Go(func() (err error) {
			idle[i], err = s.idle(b.watch)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}

	for i, f := range idle[1] {
		if i < len(idle[0]) { // it may have no worker
			f.Peer = idle[0][i].Values
		}
		add(f)
	}
	return nil
}

// site is a cluster with one large overlay, and a service on it that can be updated.
type site struct {
	lab     *lab.Lab
	image   string   // its file
	flags   []string // of its daemons
	hosts   []*lab.Host
	booted  int
	token   string
	updates int
	clock   timetable
	logf    func(format string, args ...any)
}

func (b *bench) newSite(hosts int, flags ...string) (_ *site, err error) {
	image, err := filepath.Abs(busybox)
	if err != nil {
		return nil, err
	}

	s := &site{lab: lab.New(b), image: image, flags: flags, logf: b.Logf}
	defer func() {
		if err != nil {
			s.lab.Close()
		}
	}()

	first := s.boot()
	first.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	first.MustMinictl("network", "create", "-d", "overlay", "--subnet", "10.8.0.0/20", overlay)
	s.hosts, s.token = []*lab.Host{first}, tokenFor(first, "manager")

	for len(s.hosts) < hosts {
		if _, err := s.join(s.boot()); err != nil {
			return nil, err
		}
	}
	return s, s.service("updated", "--constraint", "node.hostname=="+first.Name())
}

func tokenFor(h *lab.Host, role string) string {
	return strings.TrimSpace(h.MustMinictl("cluster", "token", "-q", "--role", role))
}

// boot starts a host that is no member yet.
func (s *site) boot() *lab.Host {
	s.booted++
	h := s.lab.Host("host" + strconv.Itoa(s.booted))
	h.Daemon(s.flags...)
	h.MustMinictl("load", "-q", "-i", s.image)
	return h
}

// A cluster is calm if it takes less than calmLoad processors during calmTime.
const (
	calmLoad = 1.4
	calmTime = 250 * time.Millisecond
)

// calm waits until the hosts have done what the last step left them. Real hosts do that at once, each on processors of its own.
func (s *site) calm() error {
	return s.settle(func() error {
		before, err := s.lab.CPU()
		time.Sleep(calmTime) // what is measured over
		after, err2 := s.lab.CPU()

		if load := float64(after-before) / float64(calmTime); load > calmLoad {
			return fmt.Errorf("%d hosts keep %.1f processors busy", len(s.hosts), load)
		}
		return errors.Join(err, err2)
	})
}

func (s *site) join(h *lab.Host) (call, error) {
	if err := s.calm(); err != nil {
		return call{}, err
	}

	s.hosts = append(s.hosts, h)
	return cli(h, "cluster", "join", "--token", s.token, s.hosts[0].Addr().String())
}

func (s *site) sleeper(h *lab.Host, i int) error {
	_, err := cli(h, "run", "-d", "--name", "sleeper"+strconv.Itoa(i), "--network", overlay, "busybox", "sleep", "1d")
	return err
}

// service creates a service with one replica, which stops at once and is not watched after a start.
func (s *site) service(name string, more ...string) error {
	args := []string{"service", "create", "--quiet", "--name", name, "--network", overlay, "--init", "--update-monitor", "1ms"}
	_, err := cli(s.hosts[0], append(append(args, more...), "busybox", "httpd", "-f")...)
	return err
}

func (s *site) time(args ...string) (float64, error) {
	c, err := cli(s.hosts[0], args...)
	return ms(c.wall), err
}

func (s *site) update() (float64, error) {
	s.updates++
	return s.time("service", "update", "--quiet", "--env-add", "N="+strconv.Itoa(s.updates), "updated")
}

// restart times a daemon from its start until it answers, which it does with all its containers restored.
func (s *site) restart() (float64, error) {
	s.hosts[0].StopDaemon()
	begin := time.Now()
	s.hosts[0].RestartDaemon()
	took := ms(time.Since(begin))

	return took, s.awaitMembers()
}

// openPort times a service with a port, until each host has accepted a connection to it.
func (s *site) openPort() (float64, error) {
	calm, begin := s.calm(), time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), s.clock.forPort())
	defer cancel()

	err := errors.Join(calm, s.service("public", "--detach", "--publish", "80:80"))
	for _, h := range s.hosts {
		err = cmp.Or(err, await(ctx, func() error {
			dial, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()

			conn, err := h.Dial(dial, "tcp", h.Addr().String()+":80")
			if err != nil {
				return err
			}
			return conn.Close()
		}))
	}
	return ms(time.Since(begin)), err
}

// visit times the join of a host, which then leaves again.
func (s *site) visit() (float64, error) {
	h := s.boot()
	defer h.Halt()

	c, err := s.join(h)
	s.hosts = s.hosts[:len(s.hosts)-1]
	if err != nil {
		return 0, err
	}

	_, err = cli(h, "cluster", "leave", "--force")
	return ms(c.wall), errors.Join(err, s.awaitMembers())
}

func (s *site) awaitMembers() error {
	return s.settle(func() error {
		c, err := cli(s.hosts[0], "node", "ls", "--format", "{{.Status}}")
		if n := strings.Count(c.out, "Ready"); err == nil && n != len(s.hosts) {
			err = fmt.Errorf("%d hosts of %d are ready", n, len(s.hosts))
		}
		return err
	})
}

// term returns raft's term at the first host. Each election raises it, also one that nobody wins.
func (s *site) term() (n float64) {
	_, rest, _ := strings.Cut(s.hosts[0].MustRun("busybox", "wget", "-qO-", "http://"+metricsAddr+"/metrics"), "\nminictl_elections_total ")
	if _, err := fmt.Sscan(rest, &n); err != nil {
		return math.NaN()
	}
	return n
}

// watched is a host that stands for those with its role.
type watched struct {
	role   string
	host   *lab.Host
	before activity
}

// roles returns the leader, another manager, and a worker if there is one.
func (s *site) roles() (out []*watched, err error) {
	c, err := cli(s.hosts[0], "node", "ls", "--format", "{{.Hostname}}={{.ManagerStatus}}")
	for _, r := range [][2]string{{"leader", "Leader"}, {"follower", "Reachable"}, {"worker", ""}} {
		has := func(h *lab.Host) bool { return slices.Contains(strings.Fields(c.out), h.Name()+"="+r[1]) }
		if i := slices.IndexFunc(s.hosts, has); i >= 0 {
			out = append(out, &watched{role: r[0], host: s.hosts[i]})
		}
	}
	return out, err
}

// idle watches a host of each role for a time.
func (s *site) idle(d time.Duration) (out []report.Figure, err error) {
	term := s.term()
	hosts, err := s.roles()
	if err != nil {
		return nil, err
	}

	if err := s.calm(); err != nil {
		return nil, err
	}

	for _, w := range hosts {
		if w.before, err = activityOf(w.host); err != nil {
			return nil, err
		}
	}

	time.Sleep(d) // what is measured over
	for _, w := range hosts {
		after, err := activityOf(w.host)
		memory, err2 := usage.MemoryOf(w.host.Running().Pid())
		if err := errors.Join(err, err2); err != nil {
			return nil, err
		}

		busy, traffic := after.since(w.before, d)
		out = append(out,
			report.Figure{What: "an idle " + w.role + "'s processor", Values: report.Sample{busy}, Format: "%.2f %%"},
			report.Figure{What: "… its traffic", Values: report.Sample{traffic}, Format: "%.0f kbit/s"},
			report.Figure{What: "… its daemon's private memory", Values: report.Sample{memory.Private}, Format: "%.0f MB"},
		)
	}

	if n := s.term() - term; n != 0 {
		return nil, fmt.Errorf("%d idle hosts had %.0f elections, so no one host was the leader", len(s.hosts), n)
	}
	return out, nil
}
