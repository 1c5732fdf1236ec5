package main

import (
	"path/filepath"
	"strings"

	"github.com/minictl/minictl/testing/lab"
)

// ratioWorker is how much longer a start may take on a worker than on a manager.
const ratioWorker = 1.1

// worker compares `run` on a worker with the same on a manager that does not lead. Of two managers, the first votes and leads.
func (b *bench) worker() error {
	image, err := filepath.Abs("bin/images/busybox.tar")
	if err != nil {
		return err
	}

	l := lab.New(b)
	defer l.Close()

	leader, manager, worker := l.Host("host1"), l.Host("host2"), l.Host("host3")
	if _, err := startCluster(leader, manager); err != nil {
		return err
	}

	worker.Daemon()
	token := strings.TrimSpace(leader.MustMinictl("cluster", "token", "-q", "--role", "worker"))
	worker.MustMinictl("cluster", "join", "--token", token, leader.Addr().String())
	leader.MustMinictl("network", "create", "-d", "overlay", overlay)

	hosts := []*lab.Host{worker, manager}
	run := []string{"run", "--rm", "--network", overlay, "busybox", "true"}
	for _, h := range hosts {
		h.MustMinictl("load", "-q", "-i", image)
		h.MustMinictl(run...) // the first start unpacks the image
	}

	var took [2]sample
	for round := range b.n {
		for turn := range hosts {
			i := (round + turn) % len(hosts) // each goes first as often as the other
			c, err := cli(hosts[i], run...)
			if err != nil {
				return err
			}
			took[i] = append(took[i], ms(c.wall))
		}
	}

	b.table.add(versus("`run --rm` on an overlay, on a worker (beside it: on a manager that does not lead)", pair{took[0], took[1]}, ratioWorker))
	return nil
}
