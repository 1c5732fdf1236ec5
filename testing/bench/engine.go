package main

import (
	"fmt"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
)

// engine is minictl or docker on one host.
type engine struct {
	client
	name   string
	docker *dockerd.Engine // nil for minictl
	host   *lab.Host
	socket string       // of its API, as opened from outside the host
	runc   string       // where runc keeps its containers, in the host
	pids   func() []int // of its daemons
}

// ourName is the name of the engine under test.
const ourName = "minictl"

// ours returns minictl on host1.
func (b *bench) ours() (engine, error) {
	if err := b.cluster(); err != nil {
		return engine{}, err
	}
	return minictlOn(b.h1)
}

func minictlOn(h *lab.Host) (engine, error) {
	c, err := minictl(h)
	return engine{
		client: c, name: ourName, host: h, socket: h.SocketPath(), runc: "/run/minictl/containerd/runc/minictl",
		pids: func() []int { return []int{h.Running().Pid()} },
	}, err
}

// start starts the engine again after a reboot, which changes its socket's path.
func (e *engine) start() (err error) {
	if e.docker == nil {
		e.host.RestartDaemon()
		*e, err = minictlOn(e.host)
		return err
	}

	d, err := dockerd.Start(e.host)
	if err == nil {
		*e = dockerOn(d)
	}
	return err
}

// balances reports whether services' addresses and ingress ports carry traffic.
func (e *engine) balances() bool { return e.docker == nil || dockerd.Balances() }

// engines returns minictl and, if available, docker.
func (b *bench) engines() ([]engine, error) {
	mine, err := b.ours()
	if err != nil {
		return nil, err
	}
	docker, err := b.peer()
	if err != nil || docker == nil {
		return []engine{mine}, err
	}
	return []engine{mine, *docker}, nil
}

// turn takes one measurement of an engine.
type turn func(e *engine) (float64, error)

// turns measures every engine n times. The engines alternate, so that transient load affects them equally.
func (b *bench) turns(n int, measure turn) (pair, error) {
	all, err := b.engines()
	if err != nil {
		return pair{}, err
	}

	var p pair
	for range n {
		for k := range all {
			v, err := measure(&all[k])
			if err != nil {
				return pair{}, fmt.Errorf("%s: %w", all[k].name, err)
			}
			p.add(&all[k], v)
		}
	}
	return p, nil
}

// each calls fn with every engine.
func (b *bench) each(fn func(e *engine) error) error {
	all, err := b.engines()
	for i := range all {
		if err := fn(&all[i]); err != nil {
			return fmt.Errorf("%s: %w", all[i].name, err)
		}
	}
	return err
}
