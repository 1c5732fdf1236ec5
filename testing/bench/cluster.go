package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/testing/bench/report"

	"github.com/minictl/minictl/testing/bench/usage"
	"github.com/minictl/minictl/testing/lab"
)

// Targets for a cluster, in seconds.
const (
	targetGoneS   = 20.0 // with the failover delay
	targetLeaderS = 9.0
)

// The cluster sizes measured.
const (
	twoHosts   = 2
	firstHosts = 3
	someHosts  = 5
	allHosts   = 20
	// quietTime is how long idle control traffic is counted.
	quietTime = 15 * time.Second
)

// clusters grows a separate cluster and measures joins, control traffic, the loss of the leader and of another host,
// and name propagation.
func (b *bench) clusters() error {
	g := &growing{bench: b, lab: lab.New(b)}
	steps := []func() error{
		func() error { return g.grow(twoHosts, false) },
		func() error {
			_, err := cli(g.hosts[0], "network", "create", "-d", "overlay", overlay)
			return err
		},
		g.reach,
		func() error { return g.grow(firstHosts, false) },
		g.traffic, g.leaderDies,
		func() error { return g.grow(someHosts, false) },
		func() error {
			b.table.Add(report.Figure{What: "`cluster join`, one host after another", Values: g.joins})
			return g.reach()
		},
		g.hostDies,
		func() error { return g.grow(allHosts, true) },
		g.traffic, g.reach,
	}

	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// growing is the cluster under measurement.
type growing struct {
	*bench
	lab   *lab.Lab
	hosts []*lab.Host
	joins report.Sample
}

// grow brings hosts up and into the cluster until there are n.
func (g *growing) grow(n int, atOnce bool) error {
	var more []*lab.Host
	for i := len(g.hosts); i < n; i++ {
		h := g.lab.Host("member" + strconv.Itoa(i+1))
		h.Daemon()
		more = append(more, h)
	}

	if len(g.hosts) == 0 {
		if _, err := cli(more[0], "cluster", "init", "--advertise-addr", "eth0"); err != nil {
			return err
		}
		g.hosts, more = more[:1], more[1:]
	}

	token, err := cli(g.hosts[0], "cluster", "token", "-q")
	if err != nil {
		return err
	}

	join := func(h *lab.Host) (call, error) {
		return cli(h, "cluster", "join", "--token", strings.TrimSpace(token.out), g.hosts[0].Addr().String())
	}

	if !atOnce {
		for _, h := range more {
			c, err := join(h)
			if err != nil {
				return err
			}
			g.joins = append(g.joins, ms(c.wall))
			g.hosts = append(g.hosts, h)
		}
		return g.settled()
	}

	errs := make([]error, len(more))
	var all sync.WaitGroup
	began := time.Now()
	for i, h := range more {
		all.Go(func() { _, errs[i] = join(h) })
	}
	all.Wait()
	took := time.Since(began).Seconds()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	g.hosts = append(g.hosts, more...)
	g.table.Add(report.Figure{
		What:   fmt.Sprintf("joins per second, %d hosts at once into a cluster of %d", len(more), n-len(more)),
		Values: report.Sample{float64(len(more)) / took},
		Format: "%.1f",
	})
	return g.settled()
}

// settled waits until all hosts see each other as ready.
func (g *growing) settled() error {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	return await(ctx, func() error {
		for _, h := range g.hosts {
			c, err := cli(h, "node", "ls", "--format", "{{.Status}}")
			if err != nil {
				return err
			}
			if n := strings.Count(c.out, "Ready"); n != len(g.hosts) {
				return fmt.Errorf("%s sees %d hosts of %d", h.Name(), n, len(g.hosts))
			}
		}
		return nil
	})
}

// traffic measures each idle host's traffic on eth0 and its CPU time.
func (g *growing) traffic() (err error) {
	before := make([]activity, len(g.hosts))
	for i, h := range g.hosts {
		if before[i], err = activityOf(h); err != nil {
			return err
		}
	}

	time.Sleep(quietTime)
	var perHost, busy report.Sample
	for i, h := range g.hosts {
		after, err := activityOf(h)
		if err != nil {
			return err
		}
		cpu, traffic := after.since(before[i], quietTime)
		busy, perHost = append(busy, cpu), append(perHost, traffic)
	}

	g.table.Add(report.Figure{
		What:   fmt.Sprintf("control traffic of a host without work, %d members, both directions", len(g.hosts)),
		Values: perHost,
		Format: "%.0f kbit/s",
	})
	g.table.Add(report.Figure{What: "… its processor", Values: busy, Format: "%.2f %%"})
	return nil
}

// activity is what a host has done so far.
type activity struct {
	cpu   time.Duration
	bytes uint64 // on eth0, in both directions
}

func activityOf(h *lab.Host) (a activity, err error) {
	if a.cpu, err = h.CPU(); err != nil {
		return a, err
	}

	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", h.Pid()))
	if err == nil {
		a.bytes, err = usage.Traffic(string(text), "eth0")
	}
	return a, err
}

// since returns the per cent of a processor and the kbit/s since an earlier time.
func (a activity) since(before activity, d time.Duration) (busy, traffic float64) {
	return 100 * (a.cpu - before.cpu).Seconds() / d.Seconds(), float64(a.bytes-before.bytes) * 8 / 1000 / d.Seconds()
}

// leaderDies cuts the leader's power and waits until the two others have a leader among them.
func (g *growing) leaderDies() error {
	c, err := cli(g.hosts[0], "cluster", "status", "-f", "{{range .Nodes}}{{if .Leader}}{{.Name}}{{end}}{{end}}")
	if err != nil {
		return err
	}

	var dead, other *lab.Host
	for _, h := range g.hosts {
		if h.Name() == strings.TrimSpace(c.out) {
			dead = h
		} else {
			other = h
		}
	}

	if dead == nil {
		return fmt.Errorf("no leader: %q", c.out)
	}

	dead.Halt()
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()

	err = await(ctx, func() error {
		c, err := cli(other, "cluster", "status", "-f", "{{range .Nodes}}{{if .Leader}}{{.Name}}{{end}}{{end}}")
		if now := strings.TrimSpace(c.out); err == nil && (now == "" || now == dead.Name()) {
			err = errors.New("no new leader")
		}
		return err
	})
	if err != nil {
		return err
	}

	g.table.Add(report.Figure{
		What:   "a leader's power cut, 3 voters: until the others have one",
		Values: report.Sample{time.Since(began).Seconds()},
		Format: "%.1f s",
		Target: targetLeaderS,
	})
	err = await(ctx, func() error {
		_, err := cli(other, "network", "create", "-d", "overlay", "after-"+dead.Name())
		return err
	})
	if err != nil {
		return err
	}

	g.table.Add(report.Figure{What: "… until `network create` has succeeded there",
		Values: report.Sample{time.Since(began).Seconds()}, Format: "%.1f s"})
	dead.Boot()
	dead.RestartDaemon()
	return g.settled()
}

// reach starts a container on each host in turn and pings its name from the next. It measures the time from run's
// return to the first reply, which counts as 0 if the first ping succeeds.
func (g *growing) reach() error {
	for _, h := range g.hosts {
		if _, err := cli(h, "start", "prober-"+h.Name()); err == nil {
			continue // created in an earlier round; a power cut may have stopped it
		}
		if _, err := cli(h, "load", "-q", "-i", busybox); err != nil {
			return err
		}
		if _, err := cli(h, "run", "-d", "--name", "prober-"+h.Name(), "--network", overlay, "busybox", "sleep", "86400"); err != nil {
			return err
		}
	}

	var late, runs report.Sample
	for i := range g.rounds(commandRounds) {
		here, there := g.hosts[i%len(g.hosts)], g.hosts[(i+1)%len(g.hosts)]
		name := fmt.Sprintf("reached%d", i)
		c, err := cli(here, "run", "-d", "--name", name, "--network", overlay, "busybox", "sleep", "86400")
		if err != nil {
			return err
		}

		runs = append(runs, ms(c.wall))
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
		tries := 0
		err = await(ctx, func() error {
			tries++
			_, err := cli(there, "exec", "prober-"+there.Name(), "ping", "-c", "1", "-W", "1", name)
			return err
		})
		cancel()
		if err != nil {
			return err
		}

		if tries == 1 {
			late = append(late, 0) // already true
		} else {
			late = append(late, ms(time.Since(began)))
		}
		if _, err := cli(here, "rm", "-f", name); err != nil {
			return err
		}
	}

	g.table.Add(report.Figure{
		What:   fmt.Sprintf("from `run`'s return until another host of %d resolves and pings it; 0: at the first try", len(g.hosts)),
		Values: late,
	})
	g.table.Add(report.Figure{What: fmt.Sprintf("`run -d` on an overlay of %d hosts", len(g.hosts)), Values: runs})
	return nil
}

// hostDies cuts the power of a host that runs a container, and waits until its name is gone everywhere else.
func (g *growing) hostDies() error {
	dead := g.hosts[len(g.hosts)-1]
	rest := g.hosts[:len(g.hosts)-1]
	name := "prober-" + dead.Name()
	dead.Halt()
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()

	var gone report.Sample
	for _, h := range rest {
		err := await(ctx, func() error {
			if _, err := cli(h, "exec", "prober-"+h.Name(), "nslookup", name); err == nil {
				return fmt.Errorf("%s still knows %s", h.Name(), name)
			}
			return nil
		})
		if err != nil {
			return err
		}
		gone = append(gone, time.Since(began).Seconds())
	}

	last := gone.Sorted()[len(gone)-1]
	g.table.Add(report.Figure{
		What:   fmt.Sprintf("a host's power cut: until the last of %d others has forgotten its names", len(rest)),
		Values: report.Sample{last},
		Format: "%.1f s",
		Target: targetGoneS,
	})
	dead.Boot()
	dead.RestartDaemon()
	return g.settled()
}
