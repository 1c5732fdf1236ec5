package main

import (
	"context"
	"time"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
)

// waitLimit bounds every wait, with room for a busy machine.
const waitLimit = 2 * time.Minute

// hasDocker reports whether docker is to be measured, and can be.
func (b *bench) hasDocker() bool {
	if _, err := dockerd.Dir(); err != nil {
		b.dockerGone = err.Error()
	}
	return b.docker && b.dockerGone == ""
}

// peer starts a two-host docker swarm with an attachable overlay and the busybox image, on first use. It returns nil if
// docker is unavailable or disabled.
func (b *bench) peer() (*engine, error) {
	if b.dockerEngine != nil || !b.hasDocker() {
		return b.dockerEngine, nil
	}

	both, err := startSwarm(dockerd.Worker, b.lab.Host("docker1"), b.lab.Host("docker2"))
	if err != nil {
		return nil, err
	}
	if _, err := both[0].run("network", "create", "-d", "overlay", "--attachable", overlay); err != nil {
		return nil, err
	}

	b.dockerEngine, b.dockerSecond = both[0], both[1]
	return both[0], nil
}

// startSwarm forms a Swarm whose hosts have the busybox image.
func startSwarm(others dockerd.Role, hosts ...*lab.Host) ([]*engine, error) {
	started, err := dockerd.Swarm(others, hosts...)
	if err != nil {
		return nil, err
	}

	var all []*engine
	for _, d := range started {
		e := dockerOn(d)
		if _, err := e.run("load", "-q", "-i", "bin/images/busybox.tar"); err != nil {
			return nil, err
		}
		all = append(all, &e)
	}
	return all, nil
}

func dockerOn(d *dockerd.Engine) engine {
	socket := d.Host.Path(dockerd.Socket)
	return engine{
		name: "docker", docker: d, host: d.Host, socket: socket, runc: "/run/docker/runtime-runc/moby", pids: d.Pids,
		client: client{bin: d.Program("docker"), args: []string{"-H", "unix://" + socket}, config: d.Host.Dir()},
	}
}

// await calls ask every 50 ms until it returns nil or ctx ends.
func await(ctx context.Context, ask func() error) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		err := ask()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-tick.C:
		}
	}
}
