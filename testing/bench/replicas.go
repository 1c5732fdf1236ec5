package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/testing/bench/probe"
	"github.com/minictl/minictl/testing/lab"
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

// replicas measures how soon a service's replicas answer.
func (b *bench) replicas() error {
	return b.onTrio(
		func(t *trio) error { return b.created(t, fewReplicas) },
		func(t *trio) error { return b.created(t, manyReplicas) })
}

// onTrio runs steps in order on a fresh three-host minictl cluster.
func (b *bench) onTrio(steps ...func(t *trio) error) error {
	l := lab.New(b)
	defer l.Close()
	t, err := b.trio(l)
	if err == nil {
		err = t.prepare(l)
	}
	for _, step := range steps {
		if err == nil {
			err = step(t)
		}
	}
	return err
}

// created times `service create` until every replica has answered an outside client.
func (b *bench) created(t *trio, n int) error {
	var took, used sample
	for i := range 1 + createRepeats {
		before, err := t.cpu()
		if err != nil {
			return err
		}

		began := time.Now()
		if err := t.serve("web", "--detach", "--replicas", fmt.Sprint(n), "-p", webPort+":80"); err != nil {
			return err
		}

		if err := t.answer(n, t.hosts); err != nil {
			return err
		}

		wall := time.Since(began)
		after, err := t.cpu()
		if err != nil {
			return err
		}
		if i > 0 { // the first one brings the image to all hosts
			took, used = append(took, wall.Seconds()), append(used, (after-before).Seconds())
		}

		if err := t.remove("web"); err != nil {
			return err
		}
	}

	b.table.add(figure{
		what:   fmt.Sprintf("`service create --replicas %d` on 3 hosts, until all answer by a port", n),
		values: took,
		format: "%.2f s",
	})
	b.table.add(figure{what: "… processor time of all it takes on the hosts", values: used, format: "%.2f s"})
	return nil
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
		for _, h := range t.hosts {
			if c, err := cli(h, "ps", "-aq"); err != nil || c.out != "" {
				return errors.Join(err, fmt.Errorf("%s still has containers: %s", h.Name(), c.out))
			}
		}
		return nil
	})
}

// answer waits until n replicas have answered by the port of some hosts.
func (t *trio) answer(n int, hosts []*lab.Host) error {
	seen := map[string]bool{}
	var mu sync.Mutex
	return t.until(func() error {
		var all sync.WaitGroup
		for _, h := range hosts {
			for range (n + len(hosts) - 1) / len(hosts) { // a host prefers its own replicas
				all.Go(func() {
					ctx, cancel := context.WithTimeout(context.Background(), time.Second)
					defer cancel()
					if who, err := probe.Ask(ctx, t.visitor.Dial, h.Addr().String()+":"+webPort); err == nil {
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

// powerCut powers off each host in turn, including the leader, and times until all replicas answer on the others.
func (b *bench) powerCut(t *trio) error {
	err := t.serve("web", "--replicas", "3", "-p", webPort+":80")
	if err != nil {
		return err
	}

	var took sample
	for i := range b.cuts {
		dead := t.hosts[i%trioSize]
		rest := []*lab.Host{t.hosts[(i+1)%trioSize], t.hosts[(i+2)%trioSize]}
		if err := t.answer(fewReplicas, t.hosts); err != nil {
			return err
		}
		began := time.Now()
		dead.Halt()
		if err := t.answer(fewReplicas, rest); err != nil {
			return err
		}
		took = append(took, time.Since(began).Seconds())

		b.Logf("without %s: %.1f s", dead.Name(), took[i])
		dead.Boot()
		dead.RestartDaemon()
		if t.client, err = minictl(t.hosts[0]); err == nil { // the socket's path changes with a reboot
			err = t.spread("web")
		}
		if err != nil {
			return err
		}
	}

	b.table.add(figure{
		what:   "a host's power cut: until 3 replicas answer by the other hosts' ports",
		values: took,
		format: "%.1f s",
	})
	b.table.add(figure{what: "… the worst of them", values: sample{slices.Max(took)}, format: "%.1f s", target: targetWholeS})
	return t.remove("web")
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

	if _, err := t.run("service", "rebalance", service); err != nil {
		return err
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
func (b *bench) idleServices(t *trio) error {
	without, err := t.calm()
	if err != nil {
		return err
	}

	var names []string
	for i := range idleServices {
		names = append(names, fmt.Sprintf("idle-%02d", i)) // padded, so that no name is a prefix of another
		if err := t.serve(names[i], "--detach"); err != nil {
			return err
		}
	}

	for _, name := range names {
		if err := t.awaitReplicas(name); err != nil {
			return err
		}
	}

	with, err := t.calm()
	if err != nil {
		return err
	}

	what := fmt.Sprintf("%d services on 3 hosts", idleServices)
	b.table.add(figure{
		what:   what + ": the daemon's memory more than without, resident",
		values: sample{with.Resident - without.Resident},
		format: "%.1f MB",
		target: targetServicesMB,
	})
	b.table.add(figure{what: "… private", values: sample{with.Private - without.Private}, format: "%.1f MB"})
	b.table.add(figure{
		what:   "… its processor while nothing happens, more than without",
		values: sample{with.busy - without.busy},
		format: "%.2f %%",
		target: targetServices,
	})
	return t.remove(names...)
}

// quiet is an idle daemon's resource use.
type quiet struct {
	usage
	busy float64 // per cent of a processor
}

// calm measures the first host's idle daemon. It restarts it first, so that earlier work does not count.
func (t *trio) calm() (q quiet, err error) {
	t.hosts[0].StopDaemon()
	pid := t.hosts[0].RestartDaemon().Pid()
	time.Sleep(idleServiceTime / 2)
	before, err := processorTime(pid)
	if err != nil {
		return q, err
	}

	time.Sleep(idleServiceTime)
	after, err := processorTime(pid)
	if err != nil {
		return q, err
	}

	q.busy = 100 * (after - before).Seconds() / idleServiceTime.Seconds()
	q.usage, err = memoryOf(pid)
	return q, err
}
