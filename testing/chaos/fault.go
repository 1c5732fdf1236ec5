package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

// fault injects one fault into the underlay, a daemon or a host.
func (w *world) fault(ctx context.Context, s step) {
	w.count.add(&w.count.calls, s.op)
	h := w.hosts[s.host]
	switch s.op {
	case opClock:
		w.setClock(s.host, s.arg)
	case opPartition:
		for i, a := range w.hosts {
			for j, b := range w.hosts[:i] {
				if s.arg>>i&1 != s.arg>>j&1 {
					w.lab.Partition(a, b)
				}
			}
		}
	case opIsolate:
		w.lab.Isolate(h)
	case opMute:
		w.lab.Mute(h, w.hosts[s.arg])
	case opLoss:
		w.lab.Loss(h, 33)
	case opDropUDP:
		w.lab.Drop(h, "udp", 7946)
	case opDropTCP:
		w.lab.Drop(h, "tcp", 7946)
	case opHeal:
		w.lab.HealAll()
	case opKill:
		w.kill(s.host)
	case opDaemon:
		if h.Running() != nil {
			h.StopDaemon()
			h.RestartDaemon()
		}
	case opPowerCut:
		w.cut(s.host)
	case opLostPower:
		for i := range w.hosts {
			w.cut(i)
		}
	case opBoot:
		w.boot(s.host)
	case opRecover:
		s.host = w.roles.manager(s.host)
		err := w.daemons[s.host].call(ctx, "POST", "/cluster/recover", map[string]bool{}, nil)
		w.outcome(s, err)
		if err == nil || codeOf(err) == 0 || codeOf(err) >= 500 {
			w.recovered = true
		}
	}
}

func (w *world) kill(host int) {
	if w.hosts[host].Running() != nil {
		w.hosts[host].KillDaemon()
	}
}

// cut powers a host off.
func (w *world) cut(host int) {
	w.mu.Lock()
	w.off[host] = true
	delete(w.last, host)
	w.mu.Unlock()
	w.hosts[host].Halt()
}

// boot powers a host on and starts its daemon, as far as needed.
func (w *world) boot(host int) {
	w.mu.Lock()
	off := w.off[host]
	w.mu.Unlock()

	h := w.hosts[host]
	if off {
		h.Boot()
		w.powerOn(host)
	}

	if h.Running() == nil || off {
		h.RestartDaemon()
	}
}

// powerOn notes that a host has booted.
func (w *world) powerOn(host int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.off[host] = false
	for slot := range slotsPerHost {
		k := w.expectation(containerName(host, slot))
		k.running = k.running && hasPolicy(slot)
	}
}

// member performs a membership change.
func (w *world) member(ctx context.Context, s step) {
	w.count.add(&w.count.calls, s.op)
	var err error
	switch s.op {
	case opMove, opMoveOff:
		err = w.move(ctx, s)
	case opSplit:
		err = w.split(ctx, s)
	default:
		err = w.replace(ctx, s)
	}
	if err != nil {
		w.violate("%s: %w", s, err)
	}
}

// move toggles a host between its two addresses.
func (w *world) move(ctx context.Context, s step) error {
	h := w.hosts[s.host]
	err := w.eventually(ctx, w.patience, func() error { // the daemon notes its interface a moment after it has its address
		b, err := os.ReadFile(filepath.Join(h.Dir(), "data", "cluster", "cluster.json"))
		if err == nil && !strings.Contains(string(b), `"eth0"`) {
			err = errors.New("the interface is not noted")
		}
		return err
	})
	if err != nil {
		return err
	}

	if s.op == opMoveOff {
		h.StopDaemon()
	}

	a := h.Addr().As4()
	if a[3] < movedBy {
		a[3] += movedBy
	} else {
		a[3] -= movedBy
	}

	h.Renumber(netip.AddrFrom4(a))
	if s.op == opMoveOff {
		h.RestartDaemon()
	}

	// Wait before the next move: hosts that all move at once lose each other and need "cluster find".
	return w.eventually(ctx, w.patience, func() error { return w.located(ctx, h) })
}

// split recovers two isolated hosts separately, then rejoins one to the other.
func (w *world) split(ctx context.Context, s step) error {
	for _, h := range w.hosts {
		w.lab.Isolate(h)
	}

	for _, i := range []int{s.host, s.arg} {
		err := w.eventually(ctx, w.patience, func() error {
			return w.daemons[i].call(ctx, "POST", "/cluster/recover", map[string]bool{}, nil)
		})
		if err != nil {
			return err
		}
	}

	w.lab.HealAll()
	return w.eventually(ctx, w.patience, func() error { // they must have met
		return w.daemons[s.host].call(ctx, "POST", "/cluster/rejoin", map[string]string{"Remote": w.hosts[s.arg].Name()}, nil)
	})
}

// replace takes a host out of the cluster and joins it again.
func (w *world) replace(ctx context.Context, s step) error {
	resume := w.visitor.Avoid(w.hosts[s.host])
	defer resume()

	d, via := w.daemons[s.host], w.daemons[s.arg]
	if s.op == opLeave {
		if err := w.drain(ctx, s.host); err != nil {
			return err
		}
	}

	for slot := range slotsPerHost { // they would lose their networks
		_ = d.call(ctx, "DELETE", "/containers/"+containerName(s.host, slot)+"?force=1", nil, nil)
		w.mu.Lock()
		*w.expectation(containerName(s.host, slot)) = expected{sure: true, nets: map[string]bool{}}
		w.mu.Unlock()
	}

	var err error
	if s.op == opLeave {
		// A host with data leaves only by force. The ledger must find its volume again, under the host's new ID.
		err = d.call(ctx, "POST", fmt.Sprint("/cluster/leave?force=", s.host == w.ledgerHost), nil, nil)
		if err != nil && strings.Contains(err.Error(), "minictl volume cop") { // so does one with the ledger's copies, which no restore needs
			err = d.call(ctx, "POST", "/cluster/leave?force=1", nil, nil)
		}
	} else {
		w.cut(s.host)
		err = w.eventually(ctx, w.patience, func() error { // it must be known to be down
			return via.call(ctx, "DELETE", fmt.Sprintf("/nodes/host%d?force=1", s.host+1), nil, nil)
		})
		w.boot(s.host)
		if err == nil {
			err = d.call(ctx, "POST", "/cluster/leave?force=1", nil, nil)
		}
	}
	if err != nil {
		return err
	}
	return w.join(ctx, s.host, s.arg)
}
