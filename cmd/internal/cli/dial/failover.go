package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// viewTimeout is how long a daemon may take to describe its cluster.
	viewTimeout = 30 * time.Second
	// retryOwnAfter is how long a context avoids its own host after a failure, even if the cluster says that the host is up.
	retryOwnAfter = time.Minute
)

var (
	errOtherCluster = errors.New("it is no longer in this context's cluster")
	errWorker       = errors.New("it is a worker now")
)

// ContextError means that a context has no daemon for a command, of which nothing was sent. Its text includes the advice.
type ContextError struct{ text string }

func (e *ContextError) Error() string { return e.text }

// failoverDialer connects a command to the host of an ssh context, or to another manager of that host's cluster.
//
// It chooses before the command's first byte is sent, and never again unless Options.OnlyReads is set. So no change can
// arrive at two managers.
type failoverDialer struct {
	name    string // of the context
	record  clusterRecord
	options *Options
	// newDialer is told whether another ssh is still logging in.
	newDialer func(address string, concurrent bool) (*sshDialer, error)

	mu     sync.Mutex
	latest *choice
}

// choice is one search for a daemon. Once done is closed, it has a winner or an error.
type choice struct {
	done   chan struct{}
	ended  time.Time
	winner *attempt
	err    error
}

func (c *choice) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// candidate is a host that a context may use.
type candidate struct {
	id, name, address string
	isOwn             bool
}

func (d *failoverDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c := d.currentChoice()
	select {
	case <-c.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if c.err != nil {
		return nil, &net.OpError{Op: "dial", Net: "ssh", Err: c.err}
	}
	conn, err := c.winner.dialer.dial(ctx, network, addr)
	if err != nil && d.options.OnlyReads {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.latest == c {
			d.latest = nil
		}
	}
	return conn, err
}

// currentChoice starts a search unless one runs, has succeeded or has just failed. No caller's context ends it, since others wait too.
func (d *failoverDialer) currentChoice() *choice {
	d.mu.Lock()
	defer d.mu.Unlock()

	if c := d.latest; c != nil {
		failedEarlier := c.isDone() && c.err != nil && time.Since(c.ended) > refusalTTL
		if !failedEarlier {
			return c
		}
	}

	c := &choice{done: make(chan struct{})}
	d.latest = c
	anyManager := d.options.AnyManager
	go func() {
		defer close(c.done)
		c.winner, c.err = d.choose(anyManager)
		c.ended = time.Now()
	}()
	return c
}

// address returns the address of the chosen daemon, or the context's own before there is one.
func (d *failoverDialer) address() string {
	d.mu.Lock()
	defer d.mu.Unlock()

	if c := d.latest; c != nil && c.isDone() && c.err == nil {
		return c.winner.address
	}
	return d.record.Endpoint
}

// candidates returns the context's own host, and the other managers with the fallback first.
func (r clusterRecord) candidates() (own candidate, others []candidate) {
	own = candidate{id: r.NodeID, name: withoutSocket(r.Endpoint), address: r.Endpoint, isOwn: true}
	for _, m := range r.Managers {
		c := candidate{id: m.ID, name: m.Name, address: m.address(r.Endpoint)}
		switch {
		case m.ID == r.NodeID:
			own.name = m.Name
		case c.address == "":
		case m.ID == r.Fallback:
			others = slices.Insert(others, 0, c)
		default:
			others = append(others, c)
		}
	}
	return own, others
}

func (d *failoverDialer) choose(anyManager bool) (*attempt, error) {
	own, others := d.record.candidates()
	switch {
	case len(others) == 0:
		return d.chooseOnly(own, anyManager)
	case anyManager:
		return d.chooseManager(own, others)
	}
	return d.chooseOwn(own, others)
}

// chooseOnly is for a context that knows no other manager. Such a context stands for its host, in whichever cluster that is.
func (d *failoverDialer) chooseOnly(own candidate, learn bool) (*attempt, error) {
	dialer, err := d.newDialer(own.address, false)
	if err != nil {
		return nil, err
	}

	a := &attempt{candidate: own, dialer: dialer}
	if learn && a.fetchView(context.Background()) == nil { // the command itself reports a failure
		d.learn(a, clusterRecord{Endpoint: own.address, ClusterID: a.view.clusterID, NodeID: a.view.self})
	}
	return a, nil
}

// chooseOwn is for a command about one host. The other managers are only asked whether that host is down, to tell the user
// early. Their word does not end the wait: a host that is cut off from them is where cluster recover is needed.
func (d *failoverDialer) chooseOwn(own candidate, others []candidate) (*attempt, error) {
	check := func(ctx context.Context, a *attempt) error {
		if a.isOwn {
			return a.dialer.ping(ctx)
		}
		return d.checkManager(ctx, a)
	}
	next := others[0]
	warned := false
	decides := func(a *attempt) bool {
		saysOwnIsDown := !a.isOwn && a.err == nil && !a.view.isUp(own.id)
		if saysOwnIsDown && !warned {
			warned = true
			next = a.candidate
			d.options.warn(fmt.Sprintf("%s does not hear %s either. Still trying, since this command is about that host. To work on %[1]s:\n\n    %[3]s\n",
				next.name, own.name, switchCommand(d.name, d.record, next)))
		}
		return a.isOwn
	}
	a, _ := d.race(slices.Insert(slices.Clone(others), 0, own), check, decides)

	if a.err == nil {
		record := d.record
		record.Fallback = ""
		d.save(record)
		return a, nil
	}

	a.close()
	if isDenied(a.err) {
		return nil, deniedError(a)
	}
	return nil, &ContextError{fmt.Sprintf("cannot reach the minictl daemon at %s: %s\n"+
		"This command is about that one host, so it was sent to no other. To work on %s instead:\n\n    %s",
		withoutSocket(own.address), reason(a.err), next.name, switchCommand(d.name, d.record, next))}
}

// chooseManager is for a command that every manager carries out alike.
func (d *failoverDialer) chooseManager(own candidate, others []candidate) (*attempt, error) {
	ownPlace := 0
	if others[0].id == d.record.Fallback {
		ownPlace = 1
	}

	// If the own host has left, the user may mean either that host or the cluster. A guess could remove the wrong stack.
	// A key that the usual host refuses was probably revoked, and must not go on working through a host where that was forgotten.
	decides := func(a *attempt) bool {
		isUsual := a.isOwn || a.id == d.record.Fallback
		return a.err == nil || a.isOwn && errors.Is(a.err, errOtherCluster) || isUsual && isDenied(a.err)
	}
	a, failed := d.race(slices.Insert(slices.Clone(others), ownPlace, own), d.checkManager, decides)
	ownWasRemoved := a != nil && a.err == nil && !a.isOwn && !a.view.isMember(own.id)
	if ownWasRemoved && ownPlace > 0 { // only that host can tell whether it is in another cluster by now
		a.close()
		a, failed = d.race(slices.Insert(slices.Clone(others), 0, own), d.checkManager, decides)
	}

	switch {
	case a == nil:
		return nil, d.noManagerError(failed)
	case isDenied(a.err):
		a.close()
		if !a.isOwn { // the next command asks the own host, which may be back
			record := d.record
			record.Fallback = ""
			d.save(record)
		}
		return nil, deniedError(a)
	case a.err != nil:
		a.close()
		return nil, &ContextError{fmt.Sprintf("%s is no longer in the cluster of context %q. To go on with the cluster:\n\n    %s\n\n"+
			"To go on with that host:\n\n    %s", own.name, d.name, switchCommand(d.name, d.record, others[0]), updateCommand(d.name, own.address))}
	case !a.isOwn && ownWasRemoved:
		d.options.warn(fmt.Sprintf("using the manager %s, because %s was removed. To stop trying that host:\n\n    %s\n",
			a.name, own.name, switchCommand(d.name, d.record, a.candidate)))
	case !a.isOwn:
		d.options.warn(fmt.Sprintf("using the manager %s, because %s %s", a.name, own.name, ownState(own, a.view, failed)))
	}

	d.learn(a, d.record.after(a, time.Now()))
	return a, nil
}

// after returns the record for the commands after one that has used the winner.
func (r clusterRecord) after(winner *attempt, now time.Time) clusterRecord {
	ownIsBack := winner.view.isUp(r.NodeID) && winner.view.isManager(r.NodeID)
	ownMayBeBetter := ownIsBack || !winner.view.hasLeader() // the winner may be the one that is cut off
	switch {
	case winner.isOwn:
		r.NodeID = winner.view.self
		r.Fallback = ""
	case !winner.view.isMember(r.NodeID):
		r.Fallback = ""
	case winner.id != r.Fallback:
		r.Fallback = winner.id
		r.FailedAt = now.UTC()
	case ownMayBeBetter && now.Sub(r.FailedAt).Abs() > retryOwnAfter:
		r.Fallback = ""
	}
	return r
}

// ownState says why the context's own host is not used.
func ownState(own candidate, view clusterView, failed []*attempt) string {
	i := slices.IndexFunc(failed, func(a *attempt) bool { return a.isOwn })
	switch {
	case !view.isManager(own.id):
		return "is no longer a manager"
	case i >= 0:
		return "cannot be reached: " + reason(failed[i].err)
	case !view.isUp(own.id):
		return "is down"
	}
	return "did not answer"
}

func deniedError(a *attempt) error {
	return &ContextError{fmt.Sprintf("%s refuses your login at %s: %s\nThat is no outage, so no other manager is used. "+
		"Check your key with ssh, or ask for access.", a.name, withoutSocket(a.address), reason(a.err))}
}

func (d *failoverDialer) noManagerError(failed []*attempt) error {
	lines := []string{fmt.Sprintf("cannot reach any manager of context %q:", d.name)}
	for _, a := range failed {
		lines = append(lines, fmt.Sprintf("  - %s at %s: %s", a.name, withoutSocket(a.address), reason(a.err)))
	}
	return &ContextError{strings.Join(lines, "\n")}
}

func reason(err error) string {
	if said, _ := RemoteError(err); said != "" {
		return said
	}
	return err.Error()
}

// checkManager returns nil if an attempt has reached a manager of the context's cluster.
func (d *failoverDialer) checkManager(ctx context.Context, a *attempt) error {
	switch err := a.fetchView(ctx); {
	case err != nil:
		return err
	case a.view.isWorker && a.view.self == a.id:
		return errWorker
	case a.view.clusterID != d.record.ClusterID:
		return errOtherCluster
	case !a.isOwn: // a clone of a manager lists no nodes. The own host is left to tell the user what is wrong with it
		return a.view.nodesErr
	}
	return nil
}

// learn saves a record with the managers that the winner knows.
func (d *failoverDialer) learn(winner *attempt, record clusterRecord) {
	ctx, cancel := context.WithTimeout(context.Background(), viewTimeout)
	defer cancel()

	if record.ClusterID == "" {
		return
	}
	managers, err := fetchManagers(ctx, winner.dialer.connect, winner.view, d.record.Managers)
	if err != nil {
		return // the next command tries again
	}

	record.Managers = managers
	d.save(record)
}

func (d *failoverDialer) save(record clusterRecord) {
	if !reflect.DeepEqual(record, d.record) {
		_ = saveRecord(d.name, record) // a read-only configuration, as in CI, must not fail the command
	}
}
