package upgrade

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// Together is how far apart the hosts may start their new daemons. It is well below the minute after which a leader replaces
	// the replicas of a host whose daemon it does not hear.
	Together = 30 * time.Second
	// steadyFor is how long a daemon must have served before it counts as healthy, so that one which dies at once does not.
	steadyFor = 2 * time.Second
	// holdLimit is how long a change through the API waits for the switch to end.
	holdLimit = 20 * time.Second

	pollInterval = 100 * time.Millisecond
)

// Cluster is what a Switch needs of the running daemon.
type Cluster struct {
	Store     store.Store
	Sealer    migrate.Sealer
	Peers     rpc.Sender
	Members   func() []node.Member // including this host
	HasLeader func() bool
}

// Switch is a running daemon's part in an upgrade. On a host that has long switched, it only serves the leader.
type Switch struct {
	host    Host
	log     *slog.Logger
	data    release // as of the daemon's start
	order   *Order  // nil unless a switch was under way then
	started time.Time
	state   *state.DB // set by MigrateFiles

	serving atomic.Pointer[serving] // set by Serve
	stays   chan struct{}           // closed once the host can no longer go back
	settled chan struct{}           // closed once the store has today's form too

	mu        sync.Mutex // held while the host promises, stays or goes back
	withdrawn bool       // it gives no more promises
	wentBack  bool
}

type serving struct {
	Cluster
	since time.Time
}

func newSwitch(h Host, log *slog.Logger, data release, order *Order) *Switch {
	s := &Switch{host: h, log: log, data: data, order: order, started: time.Now(), stays: make(chan struct{}), settled: make(chan struct{})}
	if data.Protocol == node.Protocol {
		close(s.stays)
		if order == nil {
			close(s.settled)
		}
	}
	return s
}

// Settled is closed when the daemon may act on the store's records, and change things.
func (s *Switch) Settled() <-chan struct{} { return s.settled }

// IsSettled reports whether Settled is closed.
func (s *Switch) IsSettled() bool { return isClosed(s.settled) }

// AwaitSettled holds a change back during the switch.
func (s *Switch) AwaitSettled(ctx context.Context) error {
	if s.IsSettled() {
		return nil
	}

	select {
	case <-s.settled:
		return nil
	case <-ctx.Done():
	case <-time.After(holdLimit):
	}
	return errdefs.ErrUnavailable.WithMessage("the cluster is switching to minictl " + s.host.Version +
		", and takes no changes until that has ended or gone back: see `minictl cluster status`, and try again")
}

// Notice returns sentences for the cluster's status while the switch is under way, and otherwise "".
func (s *Switch) Notice() string {
	switch {
	case s.IsSettled():
		return ""
	case isClosed(s.stays):
		return "All hosts have switched to minictl " + s.host.Version + ". Changes wait until the leader has converted the cluster's " +
			"state; its log says if that fails."
	}

	notice := "This host is switching to minictl " + s.host.Version + ". Changes wait until all hosts have switched, or gone back."
	if daemon := s.serving.Load(); daemon != nil {
		if names := namesOf(s.participants(daemon.Cluster), func(m node.Member) bool { return !m.Alive() }); names != "" {
			notice += " It waits for " + names + "."
		}
	}
	return notice
}

// Serve tells the Switch that the daemon has taken over the host's containers, and serves.
func (s *Switch) Serve(c Cluster) { s.serving.Store(&serving{c, time.Now()}) }

// Run follows the switch to its end. If the host has gone back, it returns ErrNotSwitched. It must run from the daemon's start on,
// because that start may hang.
func (s *Switch) Run(ctx context.Context) error {
	for !s.IsSettled() && wait.Sleep(ctx, pollInterval) {
		var stored format.Record
		daemon := s.serving.Load()
		if daemon != nil {
			stored, _, _ = format.Read(ctx, daemon.Store, store.ReadLocal) // an unreadable record confirms nothing
		}

		var err error
		switch {
		case isClosed(s.stays):
			if stored == migrate.Format() {
				s.finish()
			}
		case stored.Protocol == node.Protocol:
			err = s.stay()
		default:
			if reason := s.whyGiveUp(daemon); reason != "" && s.mayGoBack(ctx, daemon) {
				return s.goBack(reason)
			}
		}
		if errors.Is(err, ErrNotSwitched) {
			return err
		}
		if err != nil {
			s.log.Error("cannot record the switch; will try again", "err", err)
			wait.Sleep(ctx, time.Second)
		}
	}
	return nil
}

// Fail goes back if the daemon has failed on probation, and then returns ErrNotSwitched. Otherwise it returns err.
func (s *Switch) Fail(err error) error {
	s.mu.Lock()
	s.withdrawn = true
	s.mu.Unlock()

	if isClosed(s.stays) || s.host.hasPromised() { // the protocol may have been raised: the next start finds out
		return err
	}
	return s.goBack("its new daemon has failed: " + err.Error())
}

// participants returns the hosts that switch together.
func (s *Switch) participants(c Cluster) []node.Member {
	return slices.DeleteFunc(slices.Clone(c.Members()), func(m node.Member) bool {
		return s.order != nil && slices.Contains(s.order.Without, m.Name)
	})
}

// namesOf returns the names of the members that match, as a list for a message.
func namesOf(members []node.Member, matches func(node.Member) bool) string {
	var names []string
	for _, m := range members {
		if matches(m) {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, ", ")
}

func hasOtherProtocol(m node.Member) bool { return m.OtherProtocol }

// whyGiveUp returns why the host should go back now, or "" if it should go on waiting. daemon is nil while that is starting.
func (s *Switch) whyGiveUp(daemon *serving) string {
	waited := time.Since(s.started)
	if daemon != nil && waited > Together {
		if names := namesOf(daemon.Members(), hasOtherProtocol); names != "" {
			return "the previous release still runs on " + names
		}
	}
	if waited <= s.order.Timeout {
		return ""
	}

	if daemon == nil {
		return fmt.Sprintf("its new daemon has not started within %s", s.order.Timeout)
	}
	if names := namesOf(s.participants(daemon.Cluster), func(m node.Member) bool { return !m.Alive() }); names != "" {
		return fmt.Sprintf("it has not heard %s within %s", names, s.order.Timeout)
	}
	return fmt.Sprintf("no healthy cluster has formed within %s", s.order.Timeout)
}

// mayGoBack stops the host from promising, and reports whether it is sure that the protocol will not be raised.
func (s *Switch) mayGoBack(ctx context.Context, daemon *serving) bool {
	s.mu.Lock()
	s.withdrawn = true
	s.mu.Unlock()

	if !s.host.hasPromised() {
		return true
	}
	if daemon == nil {
		return false
	}

	asking, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := store.PutJSON(asking, daemon.Store, nil, map[string]any{keyspace.FormatVeto: struct{}{}}); err == nil {
		stored, _, err := format.Read(asking, daemon.Store, store.ReadFromLeader)
		return err == nil && stored.Protocol != node.Protocol
	}

	// There is no leader to tell. But a host that has gone back either never promised, or has made sure itself.
	return ctx.Err() == nil && namesOf(s.participants(daemon.Cluster), hasOtherProtocol) != ""
}

// goBack ends the switch on this host. Its error is ErrNotSwitched, unless that fails.
func (s *Switch) goBack(reason string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if isClosed(s.stays) {
		return errors.New(reason)
	}
	if !s.wentBack {
		s.log.Error("going back to the previous release", "version", s.data.Version, "reason", reason)
		if err := s.host.abandon(reason); err != nil {
			return err
		}
		failpoint.Reach("upgrade-back")
	}
	s.withdrawn = true
	s.wentBack = true
	return ErrNotSwitched
}

// stay gives the host's data to this release for good.
func (s *Switch) stay() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.wentBack {
		return ErrNotSwitched
	}
	if err := s.writePromise(); err != nil { // a host that had missed the switch was never asked for one
		return err
	}
	failpoint.Reach("upgrade-confirmed")
	if err := os.Rename(s.host.promiseFile(), s.host.releaseFile()); err != nil {
		return err
	}
	if err := syncDir(s.host.DataRoot); err != nil {
		return err
	}
	failpoint.Reach("upgrade-stays")

	s.leavePreviousRelease()
	close(s.stays)
	return nil
}

// writePromise needs s.mu held.
func (s *Switch) writePromise() error {
	if s.host.hasPromised() {
		return nil
	}
	return writeJSON(s.host.promiseFile(), s.host.ownRelease())
}

// finish lets the daemon work.
func (s *Switch) finish() {
	failpoint.Reach("upgrade-finish")
	if err := os.RemoveAll(s.host.switchDir()); err != nil { // the next start tries again
		s.log.Warn("cannot remove the files of the switch", "err", err)
	}
	s.log.Info("switched with the cluster", "version", s.host.Version)
	close(s.settled)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
