package endpointsync

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
)

// A record holds a container's names and addresses on one network. An update is either a delta from a base version, or
// a snapshot of all of this host's records. A catch-up sends a snapshot in the background to a member that missed an
// update. A probe is an empty call by which ProbeMembers finds unresponsive members in advance.

// pushPerMember scales a push's timeout with the cluster's size. The receiver may have a push from every host to apply.
const pushPerMember = 200 * time.Millisecond

// Publish changes this host's records and waits until every live member has applied the change or ctx ends.
//
// missing names the members that have not acknowledged it. They are updated in the background, and later calls do not
// wait for them until they have caught up. A call that changes nothing sends nothing, but still reports those members.
func (r *Replicator) Publish(ctx context.Context, put []records.Record, del []string) (missing []string, err error) {
	// An error only means that the change was not saved to disk. The change is still sent, and the error returned last.
	u, changed, err := r.table.change(put, del, r.cfg.Dir.OwnRecords())
	if !changed {
		return r.behind(), nil
	}

	live := r.host.Live()
	if len(live) == 0 {
		return nil, err
	}

	timeout := max(callTimeout, time.Duration(len(live))*pushPerMember)
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(timeout, time.Until(deadline))
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range live {
		wg.Go(func() {
			if !r.deliver(ctx, n.ID, u, timeout) {
				mu.Lock()
				missing = append(missing, n.Name)
				mu.Unlock()
			}
		})
	}
	wg.Wait()

	slices.Sort(missing)
	return missing, err
}

// deliver pushes an update to a member, and reports whether the member acknowledged it before ctx ended or the member's
// probe timed out. A member that is already late with an earlier update is left to catchUp.
//
// The push continues for up to timeout even if ctx ends. Aborting it would mean sending a full snapshot on a new
// connection, which makes a busy member busier.
func (r *Replicator) deliver(ctx context.Context, id node.ID, u records.Update, timeout time.Duration) bool {
	if !r.lags.beginPush(id, u.Version) {
		r.scheduleCatchUp(id)
		return false
	}

	acknowledged := make(chan bool, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()

		err := r.push(ctx, id, u)
		if err != nil {
			r.log.Debug("records not acknowledged", "node", id, "err", err)
		}

		r.lags.endPush(id, u.Version, err == nil)
		r.scheduleCatchUp(id)
		acknowledged <- err == nil
	}()

	select {
	case ok := <-acknowledged:
		return ok
	case <-ctx.Done():
	case <-r.probes.timedOut(id):
	}

	r.lags.overdue(id, u.Version)
	r.scheduleCatchUp(id) // the push may just have ended
	return false
}

// scheduleCatchUp queues a catch-up for a member that lacks a change, unless a push to the member is still under way.
func (r *Replicator) scheduleCatchUp(id node.ID) {
	if r.lags.needsCatchUp(id) {
		r.events.add(event{behind: id})
	}
}

// behind returns the names of the live members that missed an update, and schedules their catch-up.
func (r *Replicator) behind() (names []string) {
	for _, n := range r.host.Live() {
		if _, lacks := r.lags.since(n.ID); lacks {
			r.scheduleCatchUp(n.ID)
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// push sends a member an update, followed by the full snapshot if the member lacks the update's base.
func (r *Replicator) push(ctx context.Context, id node.ID, u records.Update) error {
	for range 3 { // the delta, the snapshot, the snapshot under a new incarnation
		reply, err := callRecords.Do(ctx, r.host, id, u)
		if err != nil {
			return err
		}

		switch {
		// The member holds a higher version of this host's records, from an earlier run of the daemon, and has ignored
		// the update. supersede has now raised the incarnation, the major part of this host's version, above that.
		case r.table.supersede(reply.Have):
			for _, n := range r.host.Live() { // the other members hold that stale version too
				if n.ID != id {
					r.events.add(event{behind: n.ID})
				}
			}
		case !reply.NeedFull:
			return nil
		}
		u, _ = r.table.full(u.Owner)
	}
	return fmt.Errorf("node %s does not accept records of this host", id)
}

func (r *Replicator) pushFull(ctx context.Context, id node.ID) error {
	u, ok := r.table.full(string(r.host.Self().ID))
	if !ok {
		return nil
	}

	err := r.push(ctx, id, u)
	if err == nil {
		r.lags.caughtUp(id, u.Version)
	}
	return err
}
