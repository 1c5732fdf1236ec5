package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/bench/probe"
)

// Targets for services on three hosts.
const (
	targetWholeS     = 8.0
	targetServicesMB = 20.0
	targetServices   = 1.0 // per cent of a processor
)

const (
	fewReplicas     = 3
	manyReplicas    = 30
	createRepeats   = 3
	portRepeats     = 7
	idleServices    = 50
	idleServiceTime = 20 * time.Second
)

// goal is a way to tell that n replicas of the service web are up on some hosts.
type goal struct {
	what    string
	reached func(n int, on []*engine) error
}

// forGoals measures once for each goal that the engine can reach.
func (t *trio) forGoals(measure func(goal) ([]figure, error)) (all []figure, err error) {
	goals := []goal{{"are reported running", t.running}}
	if t.balances() {
		goals = append(goals, goal{"answer by a port", t.answer})
	}

	for _, g := range goals {
		some, err := measure(g)
		if err != nil {
			return all, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// replicas measures how soon a new service's replicas are up.
func (t *trio) replicas() ([]figure, error) {
	return t.forGoals(func(g goal) ([]figure, error) {
		few, err := t.created(fewReplicas, g)
		if err != nil {
			return nil, err
		}

		many, err := t.created(manyReplicas, g)
		return append(few, many...), err
	})
}

// created times `service create`.
func (t *trio) created(n int, g goal) ([]figure, error) {
	var took, used sample
	for i := range 1 + createRepeats {
		before, err := t.cpu()
		if err != nil {
			return nil, err
		}

		began := time.Now()
		if err := t.serve("web", "--detach", "--replicas", fmt.Sprint(n), "-p", webPort+":80"); err != nil {
			return nil, err
		}

		if err := g.reached(n, t.engines); err != nil {
			return nil, err
		}

		wall := time.Since(began)
		after, err := t.cpu()
		if err != nil {
			return nil, err
		}
		if i > 0 { // the first one brings the image to all hosts
			took, used = append(took, wall.Seconds()), append(used, (after-before).Seconds())
		}

		if err := t.remove("web"); err != nil {
			return nil, err
		}
	}

	return []figure{
		{what: fmt.Sprintf("`service create --replicas %d` on 3 hosts, until all %s", n, g.what), values: took, format: "%.2f s"},
		{what: "… processor time of all it takes on the hosts", values: used, format: "%.2f s"},
	}, nil
}

// running waits until the API reports n running tasks on some hosts.
func (t *trio) running(n int, on []*engine) error {
	filter := map[string][]string{"service": {"web"}, "desired-state": {"running"}}
	for _, e := range on {
		filter["node"] = append(filter["node"], e.host.Name())
	}
	query, err := json.Marshal(filter)
	if err != nil {
		return err
	}

	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", on[0].socket)
	}
	api := http.Client{Transport: &http.Transport{DialContext: dial}, Timeout: time.Second} // a dead leader never answers
	defer api.CloseIdleConnections()

	return t.until(func() error {
		resp, err := api.Get("http://engine/tasks?filters=" + url.QueryEscape(string(query)))
		if err != nil {
			return err
		}
		defer resp.Body.Close()

		var tasks []swarm.Task
		if err := json.NewDecoder(resp.Body).Decode(&tasks); err != nil {
			return err
		}

		tasks = slices.DeleteFunc(tasks, func(t swarm.Task) bool { return t.Status.State != swarm.TaskStateRunning })
		if len(tasks) < n {
			return fmt.Errorf("%d replicas of %d are running", len(tasks), n)
		}
		return nil
	})
}

// cpu returns the hosts' total CPU time, including containers.
func (t *trio) cpu() (sum time.Duration, err error) {
	for _, h := range t.hosts {
		d, err := h.CPU()
		if err != nil {
			return 0, err
		}
		sum += d
	}
	return sum, nil
}

// remove removes services and waits until their containers are gone.
func (t *trio) remove(services ...string) error {
	if _, err := t.run(append([]string{"service", "rm"}, services...)...); err != nil {
		return err
	}
	return t.until(func() error {
		for _, e := range t.engines {
			if c, err := e.run("ps", "-aq"); err != nil || c.out != "" {
				return errors.Join(err, fmt.Errorf("%s still has containers: %s", e.host.Name(), c.out))
			}
		}
		return nil
	})
}

// answer waits until n replicas have answered by the port of some hosts.
func (t *trio) answer(n int, on []*engine) error {
	seen := map[string]bool{}
	var mu sync.Mutex
	return t.until(func() error {
		var all sync.WaitGroup
		for _, e := range on {
			for range (n + len(on) - 1) / len(on) { // a host prefers its own replicas
				all.Go(func() {
					ctx, cancel := context.WithTimeout(context.Background(), time.Second)
					defer cancel()
					if who, err := probe.Ask(ctx, t.visitor.Dial, e.host.Addr().String()+":"+webPort); err == nil {
						mu.Lock()
						defer mu.Unlock()
						seen[who] = true
					}
				})
			}
		}
		all.Wait()
		if len(seen) < n {
			return fmt.Errorf("%d replicas of %d have answered", len(seen), n)
		}
		return nil
	})
}

// remotePort measures a published port on a host with a replica, and on one that has to forward.
func (b *bench) remotePort(t *trio) error {
	args := []string{"service", "create", "--quiet", "--name", "far", "--network", shop, "--constraint", "node.hostname==" + t.hosts[1].Name(),
		"--mount", "type=bind,source=" + t.self + ",target=" + probeBin + ",readonly"}
	if _, err := t.run(append(append(args, probe.Published()...), "busybox", probeBin, "probe", "serve")...); err != nil {
		return err
	}

	client := onHost(t.visitor, t.self)
	paths := []*path{
		{what: "a service's port on the replica's host", target: probe.PublishedOn(t.hosts[1].Addr().String()), client: client},
		{what: "a service's port on a host without a replica", target: probe.PublishedOn(t.hosts[0].Addr().String()), client: client},
	}

	metrics := []metric{
		{kind: "tcp1", what: "TCP, one stream", format: "%.2f Gbit/s", more: true},
		{kind: "rr", what: "a byte there and back, both ends on one processor", format: "%.1f µs"},
		{kind: "conns", what: "new connections, both ends on one processor", format: "%.0f /s", more: true},
	}

	for range portRepeats {
		for _, m := range metrics {
			for _, p := range paths {
				if err := p.measure(m.kind); err != nil {
					return fmt.Errorf("%s, %s: %w", p.what, m.what, err)
				}
			}
		}
	}

	for _, m := range metrics {
		for _, p := range paths {
			f := p.figure(m.kind, m.what, m.format)
			f.more = m.more
			b.table.add(f)
		}
	}
	return t.remove("far")
}

func (b *bench) powerCuts(t *trio) ([]figure, error) {
	return t.forGoals(func(g goal) ([]figure, error) { return b.powerCut(t, g) })
}

// powerCut powers off each host in turn, including the leader, and times until all replicas are up on the others.
func (b *bench) powerCut(t *trio, g goal) ([]figure, error) {
	if err := t.serve("web", "--replicas", "3", "-p", webPort+":80"); err != nil {
		return nil, err
	}

	var took sample
	for i := range b.cuts {
		dead, rest := t.engines[i%trioSize], []*engine{t.engines[(i+1)%trioSize], t.engines[(i+2)%trioSize]}
		if err := g.reached(fewReplicas, t.engines); err != nil {
			return nil, err
		}

		began := time.Now()
		dead.host.Halt()
		if err := g.reached(fewReplicas, rest); err != nil {
			return nil, err
		}
		took = append(took, time.Since(began).Seconds())
		b.Logf("%s without %s: %.1f s", t.name, dead.host.Name(), took[i])

		dead.host.Boot()
		if err := dead.start(); err != nil {
			return nil, err
		}
		if err := t.spread("web"); err != nil {
			return nil, err
		}
	}

	_, err := t.run("service", "rm", "web")
	return []figure{
		{what: "a host's power cut: until 3 replicas on the other hosts " + g.what, values: took, format: "%.1f s"},
		{what: "… the worst of them", values: sample{slices.Max(took)}, format: "%.1f s", target: targetWholeS},
	}, err
}

// spread rebalances a service after a host returns, and waits until each host has one replica.
func (t *trio) spread(service string) error {
	err := t.until(func() error {
		c, err := t.run("node", "ls", "--format", "{{.Status}}")
		if n := strings.Count(c.out, "Ready"); err == nil && n != trioSize {
			err = fmt.Errorf("%d hosts of %d are ready", n, trioSize)
		}
		return err
	})
	if err != nil {
		return err
	}

	commands := [][]string{{"service", "rebalance", service}}
	if t.docker != nil {
		commands = [][]string{{"service", "scale", service + "=0"}, {"service", "scale", service + "=3"}}
	}
	for _, args := range commands {
		if _, err := t.run(args...); err != nil {
			return err
		}
	}

	return t.until(func() error {
		c, err := t.run("service", "ps", service, "--filter", "desired-state=running", "--format", "{{.Node}} {{.CurrentState}}")
		for _, h := range t.hosts {
			if n := strings.Count(c.out, h.Name()+" Running"); err == nil && n != 1 {
				err = fmt.Errorf("%s has %d replicas:\n%s", h.Name(), n, c.out)
			}
		}
		return err
	})
}

// idleServices measures an idle daemon's memory and CPU time, without services and with many.
func (t *trio) idleServices() ([]figure, error) {
	without, err := t.calm()
	if err != nil {
		return nil, err
	}

	var names []string
	for i := range idleServices {
		names = append(names, fmt.Sprintf("idle-%02d", i)) // padded, so that no name is a prefix of another
		if err := t.serve(names[i], "--detach"); err != nil {
			return nil, err
		}
	}

	for _, name := range names {
		if err := t.awaitReplicas(name); err != nil {
			return nil, err
		}
	}

	with, err := t.calm()
	if err != nil {
		return nil, err
	}

	return []figure{
		{
			what:   fmt.Sprintf("%d services on 3 hosts: the daemon's memory more than without, resident", idleServices),
			values: sample{with.Resident - without.Resident}, format: "%.1f MB", target: targetServicesMB,
		},
		{what: "… private", values: sample{with.Private - without.Private}, format: "%.1f MB"},
		{
			what:   "… its processor while nothing happens, more than without",
			values: sample{with.busy - without.busy}, format: "%.2f %%", target: targetServices,
		},
	}, nil
}

// quiet is an idle daemon's resource use.
type quiet struct {
	usage
	busy float64 // per cent of a processor
}

// calm measures the first host's idle daemons. They are not restarted to shed earlier work: Swarm would move the replicas.
func (t *trio) calm() (q quiet, err error) {
	time.Sleep(idleServiceTime / 2)
	before, err := t.used()
	if err != nil {
		return q, err
	}

	time.Sleep(idleServiceTime)
	after, err := t.used()
	if err != nil {
		return q, err
	}

	q.busy = 100 * (after - before).Seconds() / idleServiceTime.Seconds()
	q.usage, err = t.memory()
	return q, err
}
