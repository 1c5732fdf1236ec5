package main

import (
	"strings"

	"github.com/minictl/minictl/testing/lab"
)

// ratioWorker is how much longer a start may take on a worker than on a manager.
const ratioWorker = 1.1

// worker compares `run` on a worker with the same on a manager that does not lead. Of two managers, the first votes and leads.
func (b *bench) worker() error {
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

	var ways []*timed
	for _, h := range []*lab.Host{worker, manager} {
		c, err := minictl(h)
		if err == nil {
			_, err = c.run("load", "-q", "-i", busybox)
		}
		if err != nil {
			return err
		}
		ways = append(ways, c.timing(runTrue(overlay)...))
	}

	if err := race(b.rounds(commandRounds), ways...); err != nil {
		return err
	}

	b.table.add(figure{
		what: "`run --rm` on an overlay, on a worker", values: ways[0].took,
		against: "on a manager that does not lead", peer: ways[1].took, ratio: ratioWorker,
	})
	return nil
}
