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

	"github.com/minictl/minictl/testing/bench/report"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/bench/probe"

	"github.com/minictl/minictl/testing/bench/usage"
)

// Targets for services on three hosts.
const (
	targetWholeS     = 23.0 // with the failover delay
	ratioPlain       = 1.2  // of as many plain containers
	targetServicesMB = 20.0
	targetServices   = 1.0 // per cent of a processor
)

const (
	fewReplicas     = 3
	manyReplicas    = 30
	createRepeats   = 3
	idleServices    = 50
	idleServiceTime = 20 * time.Second
)

// goal is a way to tell that n replicas of the service web are up on some hosts.
type goal struct {
	what    string
	reached func(n int, on []*engine) error
}

// forGoals measures once for each goal that the engine can reach.
func (t *trio) forGoals(measure func(goal) ([]report.Figure, error)) (all []report.Figure, err error) {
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
func (t *trio) replicas() ([]report.Figure, error) {
	return t.forGoals(func(g goal) ([]report.Figure, error) {
		few, err := t.created(fewReplicas, g)
		if err != nil {
			return nil, err
		}

		many, err := t.created(manyReplicas, g)
		return append(few, many...), err
	})
}

// created times `service create`.
func (t *trio) created(n int, g goal) ([]report.Figure, error) {
	var took, used report.Sample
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
		if i > 0 { // the first finds cold caches
			took, used = append(took, wall.Seconds()), append(used, (after-before).Seconds())
		}

		if err := t.remove("web"); err != nil {
			return nil, err
		}
	}

	return []report.Figure{
		{What: fmt.Sprintf("`service create --replicas %d` on 3 hosts, until all %s", n, g.what), Values: took, Format: "%.2f s"},
		{What: "… processor time of all it takes on the hosts", Values: used, Format: "%.2f s"},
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

	return until(func() error {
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

// remove removes a service and waits until its containers are gone.
func (t *trio) remove(service string) error { return removeService(service, t.engines...) }

// answer waits until n replicas have answered by the port of some hosts.
func (t *trio) answer(n int, on []*engine) error {
	seen := map[string]bool{}
	var mu sync.Mutex
	return until(func() error {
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

// againstPlain compares a service's replicas with as many plain containers, started at once on the same hosts.
func (b *bench) againstPlain(t *trio) error {
	service := &report.Timed{Do: func() (float64, error) {
		began := time.Now()
		if err := t.serve("web", "--detach", "--replicas", fmt.Sprint(manyReplicas), "-p", webPort+":80"); err != nil {
			return 0, err
		}

		// From the cheapest question to the dearest: asking all replicas all along would take a tenth of the processors from them.
		err := errors.Join(t.answer(1, t.engines[:1]), t.running(manyReplicas, t.engines), t.answer(manyReplicas, t.engines))
		return time.Since(began).Seconds(), errors.Join(err, t.remove("web"))
	}}

	plain := &report.Timed{Do: func() (float64, error) {
		took, err := atOnce(manyReplicas, func(i int) (call, error) {
			return t.engines[i%trioSize].run("run", "-d", "--network", shop, "--mount", probeMount(t.self), "busybox", probeBin, "probe", "desk")
		})
		if err != nil {
			return 0, err
		}

		_, err = atOnce(trioSize, func(i int) (call, error) {
			c, err := t.engines[i].run("ps", "-q")
			if err != nil {
				return c, err
			}
			return t.engines[i].run(append([]string{"rm", "-f"}, strings.Fields(c.out)...)...)
		})
		return took, err
	}}

	if err := report.Race(b.rounds(report.FewRounds), service, plain); err != nil {
		return err
	}

	b.table.Add(report.Figure{
		What:   fmt.Sprintf("`service create --replicas %d` on 3 hosts, until all answer by a port", manyReplicas),
		Values: service.Took, Format: "%.2f s",
		Against: fmt.Sprintf("%d × `run -d` at once", manyReplicas), Peer: plain.Took, Ratio: ratioPlain,
	})
	return nil
}

func (b *bench) powerCuts(t *trio) ([]report.Figure, error) {
	return t.forGoals(func(g goal) ([]report.Figure, error) { return b.powerCut(t, g) })
}

// powerCut powers off each host in turn, including the leader, and times until all replicas are up on the others.
func (b *bench) powerCut(t *trio, g goal) ([]report.Figure, error) {
	if err := t.serve("web", "--replicas", "3", "-p", webPort+":80"); err != nil {
		return nil, err
	}

	var took report.Sample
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
	what := "a host's power cut: until 3 replicas on the other hosts " + g.what
	return []report.Figure{{What: what, Values: took, Format: "%.1f s", Target: targetWholeS, Always: true}}, err
}

// spread rebalances a service after a host returns, and waits until each host has one replica.
func (t *trio) spread(service string) error {
	err := until(func() error {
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

	return until(func() error {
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
func (t *trio) idleServices() ([]report.Figure, error) {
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

	return []report.Figure{
		{
			What:   fmt.Sprintf("%d services on 3 hosts: the daemon's memory more than without, resident", idleServices),
			Values: report.Sample{with.Resident - without.Resident}, Format: "%.1f MB", Target: targetServicesMB,
		},
		{What: "… private", Values: report.Sample{with.Private - without.Private}, Format: "%.1f MB"},
		{
			What:   "… its processor while nothing happens, more than without",
			Values: report.Sample{with.busy - without.busy}, Format: "%.2f %%", Target: targetServices,
		},
	}, nil
}

// quiet is an idle daemon's resource use.
type quiet struct {
	usage.Memory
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
	q.Memory, err = t.memory()
	return q, err
}
