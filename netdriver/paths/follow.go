package paths

import (
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"time"
)

// A lane is one way to a peer through WireGuard: direct, or through another host that acts as a relay. A peer has one
// address in each lane, derived from its Number. An endpoint is a UDP address at which WireGuard tries to reach a peer.

// Run pings the peers until ctx ends. It calls changed after it has chosen another lane for a peer, which changes the
// result of Address.
func (p *Paths) Run(ctx context.Context, changed func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for {
		select {
		case <-tick.C:
			p.round(ctx)
		case <-p.answered:
		case <-ctx.Done():
			return
		}

		if lanes, differ := p.chooseLanes(); differ {
			changed()
			p.save(lanes)
		}
	}
}

// round moves silent peers on to their next endpoint, and pings all peers. It does nothing while there is no tunnel.
func (p *Paths) round(ctx context.Context) {
	p.op.Lock()
	defer p.op.Unlock()

	if p.pinger == nil {
		return
	}

	for id, endpoint := range p.nextEndpoints() {
		if err := p.cfg.Device.SetEndpoint(ctx, id, endpoint); err != nil {
			p.cfg.Log.Debug("cannot try another endpoint", "node", id, "err", err)
		}
	}

	p.ping()
}

// ping pings each peer directly, and also through the relays unless the direct lane is in use and has no recent loss.
// Callers hold op.
func (p *Paths) ping() {
	p.mu.Lock()
	p.seq++
	seq, now, pinged := p.seq, time.Now(), map[netip.Addr]*history{}
	for _, peer := range p.spec.Peers {
		_, lost := p.history(direct.address(peer.Number)).recent(now)
		directIsHealthy := p.lanes[peer.ID] == direct && lost == 0 && p.history(direct.address(peer.Number)).works(now)

		for _, l := range p.spec.lanesTo(peer.ID) {
			if a := l.address(peer.Number); l == direct || !directIsHealthy {
				pinged[a] = p.history(a)
				pinged[a].send(seq, now)
			}
		}
	}
	p.histories = pinged // forgets the lanes that are no longer pinged
	p.mu.Unlock()

	for a := range pinged {
		p.pinger.send(a, seq)
	}
}

// noteAnswer records a ping reply, and wakes Run if the reply's lane was not working.
func (p *Paths) noteAnswer(from netip.Addr, seq uint16) {
	p.mu.Lock()
	defer p.mu.Unlock()

	h, now := p.history(from), time.Now()
	worked := h.works(now)
	h.answer(seq, now)
	if worked {
		return
	}

	p.answered.Send()
}

// roundsPerEndpoint is how long a silent peer is tried at one endpoint: enough for WireGuard to repeat its handshake.
const roundsPerEndpoint = 6

// nextEndpoints returns the next endpoint to try for each peer that has been silent for another roundsPerEndpoint: the
// peer's address may have changed. A peer without endpoints gets the zero value, so that SetEndpoint still resets its
// session and the peer can connect to this host.
func (p *Paths) nextEndpoints() map[string]netip.AddrPort {
	p.mu.Lock()
	defer p.mu.Unlock()

	next, silent, now := map[string]netip.AddrPort{}, map[string]int{}, time.Now()
	for _, peer := range p.spec.Peers {
		if p.history(direct.address(peer.Number)).works(now) {
			continue
		}

		n := p.silent[peer.ID] + 1
		silent[peer.ID] = n
		if n%roundsPerEndpoint == 0 {
			next[peer.ID] = peer.endpoint(n / roundsPerEndpoint)
		}
	}
	p.silent = silent

	return next
}

// chooseLanes picks each peer's lane. It returns the relayed lanes by peer ID, and whether any lane has changed.
func (p *Paths) chooseLanes() (lanes map[string]lane, changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	lanes, now := map[string]lane{}, time.Now()
	for _, peer := range p.spec.Peers {
		of := func(l lane) *history { return p.history(l.address(peer.Number)) }

		l := choose(p.lanes[peer.ID], p.spec.lanesTo(peer.ID), of, now)
		if l != direct {
			lanes[peer.ID] = l
		}
		if l != p.lanes[peer.ID] {
			p.cfg.Log.Info("the path to a host has changed", "node", peer.ID, "relay", p.spec.relayOf(l))
		}
	}

	changed = !maps.Equal(lanes, p.lanes)
	p.lanes = maps.Clone(lanes)

	return lanes, changed
}

// save writes the chosen lanes to a file, for the next daemon. It only logs a failure: the next daemon then sends
// directly until its first pings are answered.
func (p *Paths) save(lanes map[string]lane) {
	b, _ := json.Marshal(lanes)

	err := os.MkdirAll(filepath.Dir(p.cfg.File), 0o700)
	if err == nil {
		err = os.WriteFile(p.cfg.File, b, 0o600)
	}
	if err != nil {
		p.cfg.Log.Warn("cannot save the paths to other hosts", "err", err)
	}
}
