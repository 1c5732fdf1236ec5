package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/minictl/minictl/cluster/records"
	"github.com/minictl/minictl/cluster/transport"
)

const (
	// silenceGrace is how long a host without a daemon may leave probes unanswered. It tolerates packet loss but is
	// shorter than a reboot.
	silenceGrace = 3 * time.Second
	// startGrace is how long gossip has to find a member whose daemon listens again. Its startup may be slow.
	startGrace = time.Minute
	// meetGrace is how long gossip has to find a listening member that it has not seen yet. After that, the listener is
	// assumed not to belong to this cluster.
	meetGrace = 5 * time.Second
	// probeTimeout bounds one probe. It can be short because the remote kernel answers.
	probeTimeout = 500 * time.Millisecond
	// savePause is the pause after saving remote records, as a multiple of the time the save took. Small tables are
	// saved promptly, and large ones do not keep a CPU busy.
	savePause = 20
)

// loadOthers reads the records of the other hosts that were alive; unreadable ones are none, as they come again.
func (f files) loadOthers() ([]records.Update, error) {
	b, err := os.ReadFile(f.others())
	if errors.Is(err, fs.ErrNotExist) { // the first start of a member, or of this release
		return nil, nil
	}
	var all []records.Update
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read other hosts' records: %w", err)
	}
	return all, nil
}

// saveOthers replaces them, without waiting for the disk: after a power failure the others have newer ones.
func (f files) saveOthers(all []records.Update) error {
	b, err := json.Marshal(all)
	if err == nil {
		err = os.WriteFile(f.others()+".new", b, 0o600)
	}
	if err == nil {
		err = os.Rename(f.others()+".new", f.others())
	}
	if err != nil {
		return fmt.Errorf("write other hosts' records: %w", err)
	}
	return nil
}

// resumeOthers loads the remote records that the previous daemon saved and starts probing all members. A member with
// saved records counts as alive until a probe fails. The others count as dead until gossip reports them.
func (c *Cluster) resumeOthers() {
	all, err := c.files.loadOthers()
	if err != nil {
		c.log.Warn("other hosts' records lost; they come again from them", "err", err)
	}
	members := c.known()
	delete(members, c.Self().ID)
	had := c.pub.resume(all, members)
	for id := range members {
		c.wg.Go(func() { c.doubt(c.ctx, id, had[id], meetGrace) })
	}
}

// resume merges the members' saved snapshots and returns the members that had one. The others are suspended.
func (p *publisher) resume(all []records.Update, members map[NodeID]Node) (had map[NodeID]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	had = map[NodeID]bool{}
	for _, u := range all {
		if _, member := members[NodeID(u.Owner)]; !member {
			continue
		}
		if _, err := p.table.Merge(u); err == nil { // a damaged snapshot is fetched again
			had[NodeID(u.Owner)] = true
		}
	}

	for id := range members {
		if !had[id] {
			p.table.SetAlive(string(id), false)
		}
	}
	return had
}

// keepOthers saves the remote records after each change and once more when ctx ends.
func (c *Cluster) keepOthers(ctx context.Context) {
	for {
		select {
		case <-c.pub.changed:
		case <-ctx.Done():
			c.writeOthers()
			return
		}
		began := time.Now()
		c.writeOthers()
		select {
		case <-time.After(savePause * time.Since(began)):
		case <-ctx.Done():
		}
	}
}

func (c *Cluster) writeOthers() {
	if !c.Clustered() {
		return
	}
	if err := c.files.saveOthers(c.pub.living()); err != nil {
		c.log.Warn("cannot remember other hosts' records", "err", err)
	}
}

// doubtUnheard starts probing those of members that gossip does not consider alive. Gossip never reports a failure of a
// member it has not seen.
func (c *Cluster) doubtUnheard(members map[NodeID]Node) {
	s := c.session()
	for id := range members {
		if s != nil && id != c.Self().ID && !s.gossip.Alive(string(id)) {
			c.wg.Go(func() { c.doubt(c.ctx, id, true, meetGrace) })
		}
	}
}

// doubt probes a member until gossip sees it or it is found to be gone, which suspends its records.
//
// A host that is up without a working daemon is kept if its records are shown. A host whose daemon answers is gone if
// gossip has not found it after the duration listening. A host that misses two probes is gone.
func (c *Cluster) doubt(ctx context.Context, id NodeID, shown bool, listening time.Duration) {
	answered, silent, patience := time.Now(), 0, time.Duration(0)
	for {
		s := c.session()
		if ctx.Err() != nil || s != nil && s.gossip.Alive(string(id)) {
			return
		}

		gone := false
		switch err := c.probe(ctx, id); {
		case err == nil:
			silent, gone = 0, time.Since(answered) >= listening
		case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, transport.ErrHung):
			answered, silent, gone = time.Now(), 0, !shown
			listening, patience = startGrace, silenceGrace
		case silent == 0: // a busy host may answer late once
			silent++
			continue
		default:
			gone = time.Since(answered) >= patience
		}

		if gone {
			c.events.add(event{gone: id})
			return
		}

		select {
		case <-time.After(probeTimeout):
		case <-ctx.Done():
		}
	}
}

// probe asks whether a member's daemon answers at its control port.
func (c *Cluster) probe(ctx context.Context, id NodeID) error {
	addr, ok := peers{c}.Address(string(id))
	if !ok {
		return fmt.Errorf("node %s has no address", id)
	}
	return transport.Knock(ctx, c.cfg.Wire, c.Self().Addr.Addr(), addr.String(), probeTimeout)
}

// CaughtUp waits until every other member has sent its current records or is known to be gone. Before that, a daemon
// that has just started cannot know which names exist.
func (c *Cluster) CaughtUp(ctx context.Context) error {
	for {
		waits, news := c.pub.unsettled(c.known(), c.Self().ID)
		if len(waits) == 0 {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return fmt.Errorf("wait for the records of %d members: %w", len(waits), ctx.Err())
		}
	}
}

// shows reports whether a host's records are present and not suspended.
func (p *publisher) shows(id NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.table.Alive(string(id)) && slices.Contains(p.table.Owners(), string(id))
}

// living returns the snapshots of the other hosts that are not suspended.
func (p *publisher) living() []records.Update {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := []records.Update{}
	for _, owner := range p.table.Owners() {
		if u, ok := p.table.Full(owner); ok && p.table.Alive(owner) {
			all = append(all, u)
		}
	}
	return all
}

// unsettled returns the members that CaughtUp still waits for, and a channel that is closed when that may have changed.
func (p *publisher) unsettled(nodes map[NodeID]Node, self NodeID) (ids []NodeID, news <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range nodes {
		if id != self && !p.settled[id] {
			ids = append(ids, id)
		}
	}
	return ids, p.news
}

func (p *publisher) settle(id NodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settled[id] = true
	p.tell()
}

// tell wakes CaughtUp and saveLoop. Callers hold mu.
func (p *publisher) tell() {
	close(p.news)
	p.news = make(chan struct{})
	select {
	case p.changed <- struct{}{}:
	default: // already signaled
	}
}
