package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/minictl/minictl/testing/bench/probe"
	"github.com/minictl/minictl/testing/lab"
)

const (
	shop     = "shop" // the network of the services that are measured
	webPort  = "8080" // of the service web, on every host
	trioSize = 3
)

// trio is a three-host cluster of one engine, with an outside client.
type trio struct {
	engine
	hosts   []*lab.Host
	visitor *lab.Host
	self    string // this program, which is in the containers, too
}

// trios starts a trio for minictl and, if possible, for docker, in a new lab that done closes.
func (b *bench) trios() (all []*trio, done func(), err error) {
	l := lab.New(b)
	ours, err := b.trio(l)
	if err != nil {
		return nil, l.Close, err
	}

	all = append(all, ours)
	docker, err := b.dockerTrio(l)
	if docker != nil {
		all = append(all, docker)
	}

	for _, t := range all {
		if err == nil {
			err = t.prepare(l)
		}
	}
	return all, l.Close, err
}

// trio starts minictl's cluster.
func (b *bench) trio(l *lab.Lab) (*trio, error) {
	t := &trio{}
	var line []string
	for i := range trioSize {
		h := l.Host(fmt.Sprintf("host%d", i+1))
		h.Daemon()
		if i == 0 {
			h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
			token := strings.TrimSpace(h.MustMinictl("cluster", "token", "-q"))
			line = []string{"cluster", "join", "--token", token, h.Addr().String()}
		} else {
			h.MustMinictl(line...)
		}
		t.hosts = append(t.hosts, h)
	}

	c, err := minictl(t.hosts[0])
	t.engine = engine{client: c, name: ourName, host: t.hosts[0]}
	return t, err
}

// dockerTrio starts docker's cluster. It returns nil without docker, or without IPVS, which its services need.
func (b *bench) dockerTrio(l *lab.Lab) (*trio, error) {
	dir, err := filepath.Abs(peerDir)
	if err != nil || !b.docker {
		return nil, err
	}
	for _, needed := range []string{filepath.Join(dir, "usr/sbin/dockerd"), "/proc/net/ip_vs"} {
		if _, err := os.Stat(needed); errors.Is(err, fs.ErrNotExist) {
			b.Logf("docker's services are left out: no %s", needed)
			return nil, nil
		}
	}

	t := &trio{}
	var token call
	for i := range trioSize {
		e, err := startPeer(l.Host(fmt.Sprintf("docker%d", i+1)), dir)
		if err != nil {
			return nil, err
		}

		if i == 0 {
			t.engine = *e
			if _, err = e.run("swarm", "init", "--advertise-addr", e.host.Addr().String()); err == nil {
				token, err = e.run("swarm", "join-token", "-q", "worker")
			}
		} else {
			_, err = e.run("swarm", "join", "--token", strings.TrimSpace(token.out), t.host.Addr().String()+":2377")
		}
		if err != nil {
			return nil, err
		}
		t.hosts = append(t.hosts, e.host)
	}
	return t, nil
}

// prepare adds the client, image and network that all measurements need.
func (t *trio) prepare(l *lab.Lab) (err error) {
	if t.self, err = os.Executable(); err != nil {
		return err
	}
	t.visitor = l.Client("to-" + t.name)
	if t.name == ourName { // startPeer loads it on docker's hosts
		if _, err := t.run("load", "-q", "-i", "bin/images/busybox.tar"); err != nil {
			return err
		}
	}
	_, err = t.run("network", "create", "-d", "overlay", "--attachable", shop)
	return err
}

// serve creates a service whose replicas answer with their host names.
func (t *trio) serve(name string, more ...string) error {
	args := []string{"service", "create", "--quiet", "--name", name, "--network", shop, "--mount", "type=bind,source=" + t.self + ",target=" + probeBin + ",readonly"}
	_, err := t.run(append(append(args, more...), "busybox", probeBin, "probe", "desk")...)
	return err
}

// awaitReplicas waits until a service has all of its replicas.
func (t *trio) awaitReplicas(service string) error {
	return t.until(func() error {
		c, err := t.run("service", "ls", "--filter", "name="+service, "--format", "{{.Replicas}}")
		if have, want, ok := strings.Cut(strings.TrimSpace(c.out), "/"); err == nil && (!ok || have != want) {
			err = fmt.Errorf("service %s has replicas %q", service, c.out)
		}
		return err
	})
}

// until polls ask until it returns nil.
func (t *trio) until(ask func() error) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	return await(ctx, ask)
}

// visits sends requests to a service while change runs. Half come from outside through the hosts' ports, and half from
// a container through the service's address.
func (t *trio) visits(service string, rate float64, change func() error) (v probe.Visits, err error) {
	half := fmt.Sprint(rate / 2)
	most := fmt.Sprint(visitsTime.Seconds())
	if _, err := t.run("run", "-d", "--name", "visitor", "--network", shop, "-v", t.self+":"+probeBin+":ro", "busybox", probeBin, "probe", "visit", half, most, service+":80"); err != nil {
		return v, err
	}
	args := []string{t.self, "probe", "visit", half, most}
	for _, h := range t.hosts {
		args = append(args, h.Addr().String()+":"+webPort)
	}
	outside := t.visitor.Start(args...)

	time.Sleep(time.Second)
	err = change()
	time.Sleep(time.Second)

	if _, err := t.run("stop", "-t", "30", "visitor"); err != nil {
		return v, err
	}

	inside, err2 := t.run("logs", "visitor")
	if err2 == nil {
		_, err2 = t.run("rm", "visitor")
	}

	err = errors.Join(err, err2, outside.Signal(syscall.SIGTERM))
	if _, err2 := outside.Wait(waitLimit); err != nil || err2 != nil {
		return v, errors.Join(err, err2)
	}

	lines := strings.Split(strings.TrimSpace(outside.Output()), "\n") // the log includes earlier runs
	for _, text := range []string{inside.out, lines[len(lines)-1]} {
		var some probe.Visits
		if err := json.Unmarshal([]byte(text), &some); err != nil {
			return v, fmt.Errorf("what visitors tell: %w: %s", err, text)
		}
		v.Asked, v.Failed, v.Reasons = v.Asked+some.Asked, v.Failed+some.Failed, append(v.Reasons, some.Reasons...)
	}
	return v, nil
}
