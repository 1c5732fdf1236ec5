package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/lab"
)

// ledger names a permanent service of one replica, and its volume. Each start of the replica picks a signature, and
// keeps appending it to a file there. It also greets its clients with it.
const ledger = "ledger"

const ledgerScript = `read me </proc/sys/kernel/random/uuid; nc -ll -p 9 -e sh -c "echo $me; cat" & while :; do echo $me >>/data/log; sleep 0.3; done`

// setUpLedger creates the service and notes where it first runs.
func (w *world) setUpLedger(ctx context.Context) error {
	spec := w.service(ledger, 1)
	c := spec.TaskTemplate.ContainerSpec
	c.Command, c.Mounts = []string{"sh", "-c", ledgerScript}, []mount.Mount{{Type: mount.TypeVolume, Source: ledger, Target: "/data"}}
	c.StopSignal, c.StopGracePeriod = "TERM", new(2*time.Second) // it writes until it is killed

	// The backlog of nc is 2. With SYN cookies, a client that overflows it can be left with a connection that the ledger has never had.
	c.Sysctls = map[string]string{"net.ipv4.tcp_syncookies": "0"}
	if err := w.daemons[0].call(ctx, "POST", "/services/create", spec, nil); err != nil {
		return err
	}

	return w.eventually(ctx, w.patience, func() error {
		for i := range w.hosts {
			if log := readLedger(w.hosts[i]); log != "" {
				w.ledgerHost, w.ledgerLog = i, log
				return w.checkCounts(ctx, map[string]int{ledger: 1}) // all managers know it, so it outlasts any takeover
			}
		}
		return errors.New("the ledger has not started")
	})
}

// readLedger returns the file on a host's disk, or "" if there is none.
func readLedger(h *lab.Host) string {
	b, _ := os.ReadFile(filepath.Join(h.Dir(), "data", "volumes", ledger, "_data", "log"))
	return string(b)
}

// checkLedger checks that the replica has only ever run on its data, and alone, and that nothing of the data is gone.
func (w *world) checkLedger() {
	for i := range w.hosts {
		if i != w.ledgerHost && readLedger(w.hosts[i]) != "" {
			w.violate("the ledger has run on host%d, and its data is on host%d", i+1, w.ledgerHost+1)
		}
	}

	log := readLedger(w.hosts[w.ledgerHost])
	if !strings.HasPrefix(log, w.ledgerLog) {
		w.violate("the ledger on host%d has lost data", w.ledgerHost+1)
	}
	w.ledgerLog = log

	turns := slices.Compact(strings.Fields(log))
	for i, writer := range turns {
		if slices.Contains(turns[:i], writer) {
			w.violate("the ledger had two writers at once: %s and %s", writer, turns[i-1])
			return
		}
	}
}

// replaceLedger forces an update. The invariants hold whether or not that takes effect.
func (w *world) replaceLedger(ctx context.Context, host int) {
	var now swarm.Service
	if d := w.daemons[host]; d.call(ctx, "GET", "/services/"+ledger, nil, &now) == nil {
		now.Spec.TaskTemplate.ForceUpdate++
		_ = d.call(ctx, "POST", fmt.Sprintf("/services/%s/update?version=%d", now.ID, now.Version.Index), now.Spec, nil)
	}
}
