package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// The operations. A plan depends only on the seed, never on responses, so that it can be replayed.
const (
	opRun        = "run"
	opRemove     = "rm"
	opStop       = "stop"
	opStart      = "start"
	opRestart    = "restart"
	opConnect    = "connect"
	opDisconnect = "disconnect"
	opNetCreate  = "network create"
	opNetRemove  = "network rm"

	opService       = "service" // create or scale; forces an update if the count is unchanged
	opServiceRemove = "service rm"

	opPartition = "partition"  // into two groups of hosts
	opIsolate   = "isolate"    // one host from all others
	opMute      = "mute"       // one direction between two hosts
	opLoss      = "loss"       // a third of the frames to a host
	opDropUDP   = "drop udp"   // UDP on a host's control port
	opDropTCP   = "drop tcp"   // TCP on that port
	opHeal      = "heal"       // all of these
	opKill      = "kill"       // the daemon, SIGKILL
	opDaemon    = "new daemon" // graceful restart of the daemon
	opBoot      = "boot"       // start the host or its daemon, whichever is down
	opPowerCut  = "power cut"  // the whole host
	opRecover   = "recover"    // an operator's takeover
	opLeave     = "leave"      // and join again through another host
	opNodeRm    = "node rm"    // of a powered-off host, which then boots and joins again
	opLostPower = "lost power" // of all hosts at once
	opMove      = "new address"
	opMoveOff   = "new address while the daemon is down"
	opSplit     = "taken over on both sides" // and an operator has one side join the other
	opPromote   = "promote"
	opDemote    = "demote"
)

// step is one thing to do.
type step struct {
	op   string
	host int
	slot int // of the container, on its host
	net  int // or the service

	// arg depends on op: the replicas for opService, a bit mask of one group for opPartition, 1 for opRun with --ip,
	// the hours ahead for opClock, and the second host for opMute, opLeave, opNodeRm and opSplit.
	arg  int
	wait int // milliseconds after the start of the round
}

func (s step) String() string {
	switch s.op {
	case opRun, opConnect, opDisconnect:
		if s.asks() {
			return fmt.Sprintf("host%d: %s %s on %s --ip %s", s.host+1, s.op, containerName(s.host, s.slot), netName(s.net), s.address())
		}
		return fmt.Sprintf("host%d: %s %s on %s", s.host+1, s.op, containerName(s.host, s.slot), netName(s.net))
	case opRemove, opStop, opStart, opRestart:
		return fmt.Sprintf("host%d: %s %s", s.host+1, s.op, containerName(s.host, s.slot))
	case opBreakSite, opFreezeSite, opLeaderOff, opLedgerOff:
		return s.op
	case opNetCreate, opNetRemove:
		return fmt.Sprintf("host%d: %s %s", s.host+1, s.op, netName(s.net))
	case opService:
		return fmt.Sprintf("host%d: %s %s=%d", s.host+1, s.op, serviceName(s.net), s.arg)
	case opServiceRemove:
		return fmt.Sprintf("host%d: %s %s", s.host+1, s.op, serviceName(s.net))
	case opHeal, opLostPower:
		return s.op
	case opPartition:
		return fmt.Sprintf("%s %b", s.op, s.arg)
	case opClock:
		return fmt.Sprintf("host%d: %s, %+d h", s.host+1, s.op, s.arg)
	case opMute:
		return fmt.Sprintf("%s host%d to host%d", s.op, s.host+1, s.arg+1)
	}
	return fmt.Sprintf("host%d: %s", s.host+1, s.op)
}

// smallNetwork has few addresses, and is the one on which containers use --ip.
const (
	smallNetwork = 1
	smallSubnet  = "10.77.0.0/27"
)

// asks reports whether the container requests a static address.
func (s step) asks() bool { return s.op == opRun && s.net == smallNetwork && s.arg == 1 }

// address returns that address, which is unique per container.
func (s step) address() string { return fmt.Sprintf("10.77.0.%d", 10+s.host*slotsPerHost+s.slot) }

// round is a set of concurrent user steps with at most one fault.
type round struct {
	users  []step
	fault  *step
	linger int // milliseconds until the next round; sometimes long enough for failure detection
}

func (r round) String() string {
	var out []string
	for _, s := range r.users {
		out = append(out, s.String())
	}
	if r.fault != nil {
		out = append(out, strings.ToUpper(r.fault.String()))
	}
	if r.linger > 0 {
		out = append(out, fmt.Sprintf("wait %d ms", r.linger))
	}
	return strings.Join(out, "; ")
}

// episode is a series of rounds, followed by healing, checks, optional changes of membership and of a role, and an accident.
type episode struct {
	rounds     []round
	membership *step
	role       *step
	accident   *accident
}

const (
	slotsPerHost = 3
	networks     = 3
)

func containerName(host, slot int) string { return fmt.Sprintf("c%d-%d", host+1, slot) }
func netName(n int) string                { return fmt.Sprintf("net%d", n) }

// plan generates the episodes for a seed.
func plan(seed uint64, hosts, episodes, rounds int) []episode {
	p := &planner{rng: rand.New(rand.NewPCG(seed, 0x6368616f73)), hosts: hosts}
	var out []episode
	for range episodes {
		p.down, p.faults, p.recovered = map[int]bool{}, 0, false
		var e episode
		e.rounds = append(e.rounds, p.networks(), p.containers())
		for i := range rounds {
			e.rounds = append(e.rounds, p.round(i))
		}
		e.membership = p.membership()
		out = append(out, e)
	}
	return out
}

// planner tracks just enough state to avoid pointless steps.
type planner struct {
	rng       *rand.Rand
	hosts     int
	down      map[int]bool // without a daemon
	faults    int          // on the underlay
	recovered bool         // a second recovery would split the cluster
}

// networks returns a round that creates all networks.
func (p *planner) networks() round {
	var r round
	for n := range networks {
		r.users = append(r.users, step{op: opNetCreate, host: p.rng.IntN(p.hosts), net: n, wait: p.rng.IntN(200)})
	}
	return r
}

// containers returns a round that fills about half of the slots.
func (p *planner) containers() round {
	var r round
	for h := range p.hosts {
		for slot := range slotsPerHost {
			if p.rng.IntN(2) == 0 {
				r.users = append(r.users, step{op: opRun, host: h, slot: slot, net: p.rng.IntN(networks), wait: p.rng.IntN(1000)})
			}
		}
	}
	return r
}

func (p *planner) round(i int) round {
	var r round
	used := map[[2]int]bool{}
	for range 1 + p.rng.IntN(4) {
		s := p.user()
		at := [2]int{s.host, s.slot}
		switch s.op {
		case opNetCreate, opNetRemove:
			at = [2]int{-1, s.net}
		case opService, opServiceRemove:
			at = [2]int{-2, s.net}
		}
		if used[at] || p.down[s.host] {
			continue
		}
		used[at] = true
		r.users = append(r.users, s)
	}

	if i > 0 && p.rng.IntN(3) > 0 {
		r.fault = p.fault()
	}
	if p.rng.IntN(6) == 0 {
		r.linger = 1000 + p.rng.IntN(9000)
	}
	return r
}

func (p *planner) user() step {
	s := step{host: p.rng.IntN(p.hosts), slot: p.rng.IntN(slotsPerHost), net: p.rng.IntN(networks), wait: p.rng.IntN(200)}
	switch n := p.rng.IntN(120); {
	case n >= 105:
		s.op, s.net, s.arg = opService, p.rng.IntN(services), p.rng.IntN(1+mostWanted)
	case n >= 100:
		s.op, s.net = opServiceRemove, p.rng.IntN(services)
	case n < 45:
		s.op, s.arg = opRun, p.rng.IntN(2) // replaces the container in that slot
	case n < 53:
		s.op = opRemove
	case n < 60:
		s.op = opStop
	case n < 67:
		s.op = opStart
	case n < 71:
		s.op = opRestart
	case n < 79:
		s.op = opConnect
	case n < 84:
		s.op = opDisconnect
	case n < 92:
		s.op = opNetCreate
	default:
		s.op = opNetRemove
	}
	return s
}

func (p *planner) fault() *step {
	s := &step{host: p.rng.IntN(p.hosts), wait: p.rng.IntN(300)}
	s.arg = (s.host + 1 + p.rng.IntN(p.hosts-1)) % p.hosts // another host
	n := p.rng.IntN(100)
	switch {
	case len(p.down) > 0 && n < 40:
		for s.host = range p.hosts { // a map's order would not replay
			if p.down[s.host] {
				break
			}
		}
		s.op = opBoot
		delete(p.down, s.host)
	case p.faults > 0 && n < 20:
		s.op, p.faults = opHeal, 0
	case p.faults+len(p.down) > 0 && !p.recovered && n < 45 && !p.down[s.host]:
		s.op, p.recovered = opRecover, true
	case n < 55:
		s.op = opPartition
		s.arg = 1 + p.rng.IntN(1<<p.hosts-2) // both groups are non-empty
		p.faults++
	case n < 62:
		s.op = opIsolate
		p.faults++
	case n < 68:
		s.op = opMute
		p.faults++
	case n < 72:
		s.op = opLoss
		p.faults++
	case n < 76:
		s.op = opDropUDP
		p.faults++
	case n < 80:
		s.op = opDropTCP
		p.faults++
	case p.down[s.host]:
		return nil
	case n < 84:
		s.op = opDaemon
	case n < 91:
		s.op = opKill
		p.down[s.host] = true
	case n < 98:
		s.op = opPowerCut
		p.down[s.host] = true
	default:
		s.op = opLostPower
		for h := range p.hosts {
			p.down[h] = true
		}
	}
	return s
}

func (p *planner) membership() *step {
	s := &step{host: p.rng.IntN(p.hosts)}
	s.arg = (s.host + 1 + p.rng.IntN(p.hosts-1)) % p.hosts
	switch p.rng.IntN(6) {
	case 0:
		s.op = opLeave
	case 1:
		s.op = opNodeRm
		if p.hosts < 3 { // with two hosts, the only voter cannot be removed
			s.op = opLeave
		}
	case 2:
		s.op = opMove
	case 3:
		s.op = opMoveOff
	case 4:
		s.op = opSplit
		if p.hosts < 3 { // the only voter keeps its quorum
			s.op = opMove
		}
	default:
		return nil
	}
	return s
}
