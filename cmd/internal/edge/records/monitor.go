package records

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// withdrawalLasts is how long a host stays out after the last request for that. It covers the host's shutdown.
const withdrawalLasts = 5 * time.Minute

// host is a member of the cluster, as it concerns the records.
type host struct {
	id, name   string
	addrs      []netip.Addr
	isLabelled bool

	standing    standing
	leftOut     string // why it is out or recovering
	isWithdrawn bool

	// Unless addrs are from the label, other hosts try to connect to them. That has failed for these: always, or after it had worked.
	neverReached, lost []netip.Addr
}

// monitor keeps track of the hosts for one term of leadership.
type monitor struct {
	*Keeper
	names atomic.Pointer[[]string] // of all routes
	hosts atomic.Pointer[[]host]   // nil until each live host has been asked once

	// Only run uses these fields.
	tracked     map[node.ID]*trackedHost
	observers   sync.WaitGroup
	stored      map[node.ID]hostMemory
	withdrawals map[string]seenWithdrawal // by key
}

// trackedHost is the state of a host that should have a proxy.
type trackedHost struct {
	observer     *observer
	stop         context.CancelFunc
	health       health
	failingSince map[netip.Addr]time.Time
}

// seenWithdrawal says when this leader has first seen a revision of a withdrawal, so that no two clocks are compared.
type seenWithdrawal struct {
	rev store.Revision
	at  time.Time
}

func (m *monitor) hasRoutes() bool { return len(*m.names.Load()) > 0 }

// run keeps m.hosts current, until ctx ends or the store fails.
func (m *monitor) run(ctx context.Context) error {
	defer m.observers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	m.tracked = map[node.ID]*trackedHost{}
	if _, err := store.GetJSON(ctx, m.Store, keyHosts, store.ReadFromLeader, &m.stored); err != nil {
		return err
	}
	for leadership.Confirm(ctx) {
		if err := m.update(ctx); err != nil {
			return err
		}
		wait.Sleep(ctx, tick)
	}
	return nil
}

func (m *monitor) update(ctx context.Context) error {
	settings, err := object.ReadEdge(ctx, m.Store, store.ReadLocal)
	if err != nil {
		return err
	}
	specs, err := node.Specs(ctx, m.Store)
	if err != nil {
		return err
	}
	if err := m.expireWithdrawals(ctx); err != nil {
		return err
	}

	var hosts []host
	memories := map[node.ID]hostMemory{}
	tracked := map[node.ID]*trackedHost{}
	for _, member := range m.Members() {
		if member.Witness {
			continue
		}
		labels := specs[member.ID].Labels
		memory := m.stored[member.ID]
		if settings.Serves(member.IsWorker(), labels) {
			tracked[member.ID] = m.track(ctx, member.ID)
		}
		hosts = append(hosts, m.judge(member, labels, tracked[member.ID], &memory))
		memories[member.ID] = memory
	}

	isEachAsked := true
	for id, t := range m.tracked {
		if tracked[id] == nil {
			t.stop()
			delete(m.tracked, id)
		} else if !t.observer.observation().isAsked {
			isEachAsked = false
		}
	}
	if isEachAsked {
		slices.SortFunc(hosts, func(a, b host) int { return cmp.Compare(a.name, b.name) })
		m.hosts.Store(&hosts)
	}
	return m.remember(ctx, memories)
}

// track returns the state of a host, and starts its observer if the host is new.
func (m *monitor) track(ctx context.Context, id node.ID) *trackedHost {
	if m.tracked[id] == nil {
		ctx, stop := context.WithCancel(ctx)
		t := &trackedHost{observer: &observer{monitor: m, id: id}, stop: stop, health: health{failed: m.stored[id].Failed}}
		m.observers.Go(func() { t.observer.run(ctx) })
		m.tracked[id] = t
	}
	return m.tracked[id]
}

// judge describes a host, and updates its memory. t is nil if the host has no proxy.
func (m *monitor) judge(member node.Member, labels map[string]string, t *trackedHost, memory *hostMemory) host {
	var seen observation
	if t != nil {
		seen = t.observer.observation()
	}
	if seen.report != nil {
		memory.Outbound = within(seen.report.Outbound, guessAddresses(member.Node, seen.report.Outbound))
	}

	h := host{id: string(member.ID), name: member.Name}
	h.addrs, h.isLabelled = addressesOf(member.Node, labels, memory.Outbound)
	_, h.isWithdrawn = m.withdrawals[keyWithdrawal+h.id]
	switch {
	case t == nil:
	case m.hasRoutes():
		t.judgeProxy(&h, member, seen)
		t.judgeAddresses(&h, seen, memory)
		memory.Failed = t.health.failed
	default: // no proxy runs, so there is nothing to fail
		t.health = health{}
		memory.Failed = false
	}

	if reason := reasonToLeaveOut(h, member, labels, t != nil); reason != "" {
		h.standing = out
		h.leftOut = reason
	}
	return h
}

// reasonToLeaveOut returns why a host gets no records however sound it is, or "".
func reasonToLeaveOut(h host, member node.Member, labels map[string]string, hasProxy bool) string {
	switch {
	case !hasProxy && member.IsWorker() && labels[api.LabelEdge] == "":
		return "it is a worker without the label " + api.LabelEdge + "=true"
	case !hasProxy:
		return "it does not answer for routes"
	case len(h.addrs) == 0 && h.isLabelled:
		return "its label " + api.LabelPublicAddress + " gives no address"
	case len(h.addrs) == 0 && member.DialOut:
		return "it only dials out"
	case api.IsEvacuated(labels):
		return "it is evacuated"
	case h.isWithdrawn:
		return "it is about to reboot or to leave"
	}
	return ""
}

func (t *trackedHost) judgeProxy(h *host, member node.Member, seen observation) {
	current := signDoubt
	if !member.HostUp() {
		current = signDown
	} else if member.Alive() && seen.report != nil {
		current = seen.report.Sign
	}

	h.standing = t.health.observe(current, time.Now())
	switch {
	case h.standing == recovering:
		h.leftOut = "it returns once its proxy has been sound for a minute"
	case h.standing == out && member.Alive():
		h.leftOut = "its proxy does not run"
	case h.standing == out:
		h.leftOut = "it is down"
	}
}

// judgeAddresses finds the guessed addresses at which visitors cannot connect to a sound proxy.
func (t *trackedHost) judgeAddresses(h *host, seen observation, memory *hostMemory) {
	failingSince := map[netip.Addr]time.Time{}
	defer func() { t.failingSince = failingSince }()
	if h.isLabelled || (h.standing != serving && h.standing != recovering) {
		return
	}

	memory.Reached = within(memory.Reached, h.addrs)
	isSettled := true
	for _, addr := range h.addrs {
		isReachable, isProbed := seen.reachable[addr]
		switch {
		case !isProbed:
			isSettled = false
		case seen.isUntested && (isReachable || slices.Contains(memory.Reached, addr)):
		case isReachable:
			memory.Reached = sorted(memory.Reached, []netip.Addr{addr})
		case !slices.Contains(memory.Reached, addr):
			h.neverReached = append(h.neverReached, addr)
		default:
			failingSince[addr] = cmp.Or(t.failingSince[addr], time.Now())
			h.lost = append(h.lost, addr)
			isSettled = isSettled && time.Since(failingSince[addr]) >= doubtGrace
		}
	}

	if !isSettled && h.standing == serving {
		h.standing = undecided
	} else if !isSettled {
		h.standing = out
	}
}

// expireWithdrawals brings m.withdrawals up to date, and deletes those that have not been renewed.
func (m *monitor) expireWithdrawals(ctx context.Context) error {
	pairs, _, err := m.Store.Range(ctx, keyWithdrawal, store.ReadLocal)
	if err != nil {
		return err
	}

	current := map[string]seenWithdrawal{}
	for _, pair := range pairs {
		seen := m.withdrawals[pair.Key]
		if seen.rev != pair.Rev {
			seen = seenWithdrawal{rev: pair.Rev, at: time.Now()}
		}
		current[pair.Key] = seen

		if time.Since(seen.at) >= withdrawalLasts {
			expiry := store.Txn{If: []store.Cond{{Key: pair.Key, Rev: pair.Rev}}, Then: []store.Op{{Key: pair.Key, Delete: true}}}
			_, _ = m.Store.Txn(ctx, expiry) // the next update tries again
		}
	}
	m.withdrawals = current
	return nil
}

// remember stores the hosts' memories if they have changed.
func (m *monitor) remember(ctx context.Context, memories map[node.ID]hostMemory) error {
	isSame := func(a, b hostMemory) bool {
		return a.Failed == b.Failed && slices.Equal(a.Outbound, b.Outbound) && slices.Equal(a.Reached, b.Reached)
	}
	if maps.EqualFunc(memories, m.stored, isSame) {
		return nil
	}
	m.stored = memories

	// The removal of the last domain deletes the key for good.
	domains, err := object.DNSDomains(ctx, m.Store, store.ReadLocal)
	if err != nil || len(domains) == 0 {
		return err
	}
	stillExists := store.Cond{Key: object.KeyDNSDomain + domains[0].Name, Rev: domains[0].Rev}
	return store.PutJSON(ctx, m.Store, []store.Cond{stillExists}, map[string]any{keyHosts: memories})
}
