// Package balance spreads connections to a service's virtual address over its backends, on the client side. An nftables
// table in the client's network namespace translates each new connection to one backend.
//
// No interface holds the virtual address, so it is unreachable from a namespace without the table. Conntrack remembers
// each connection's backend, for up to five idle days with TCP. A removed backend therefore keeps its open connections
// and gets no new ones.
package balance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Services maps each service address to its backends, which must be of the same IP family. An address without backends refuses
// TCP connections, so that its clients need not wait for a timeout.
type Services map[netip.Addr][]netip.Addr

// Spec is the desired content of one sandbox's table.
type Spec struct {
	Services Services
	Sources  Sources // rewrites the source addresses of incoming connections
}

func (w Spec) equal(o Spec) bool {
	return maps.EqualFunc(w.Services, o.Services, slices.Equal) && maps.Equal(w.Sources, o.Sources)
}

func (w Spec) isEmpty() bool { return len(w.Services)+len(w.Sources) == 0 }

// Balancer manages the tables of this host's sandboxes. A sandbox is identified by the path of its namespace.
type Balancer struct {
	mu        sync.Mutex
	sandboxes map[string]*sandbox
}

// New returns a Balancer without sandboxes.
func New() *Balancer {
	return &Balancer{sandboxes: map[string]*sandbox{}}
}

// sandbox is the state of a namespace that has or had a table.
type sandbox struct {
	path     string
	deferred atomic.Pointer[Spec] // the spec that Set has deferred, or nil; written with mu held

	mu     sync.Mutex // guards the fields below
	kernel *kernel    // nil before the first use and after a failure
	flows  *os.File   // the namespace's nf_conntrack_count
	known  bool       // have matches the kernel's table
	have   Spec       // the spec last written; its Services are nil until then
	gone   bool       // Forget was called

	// datagrams is set once conntrack has listed a connectionless flow to a service. The table's notTCP counter misses
	// such a flow if the flow began before the table counted it.
	datagrams bool
}

func (b *Balancer) find(path string, create bool) *sandbox {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.sandboxes[path]
	if s == nil && create {
		s = &sandbox{path: path, known: true}
		b.sandboxes[path] = s
	}
	return s
}

// Adopt takes over the table that an earlier daemon left in a sandbox, if any. Set rewrites it only if it is wrong.
func (b *Balancer) Adopt(_ context.Context, path string) error {
	k, err := dial(path)
	if err != nil {
		return fmt.Errorf("look for services in %s: %w", path, err)
	}

	there, err := k.present()
	if err != nil || !there {
		k.close()
		return err
	}

	s := b.find(path, true)
	s.mu.Lock()
	defer s.mu.Unlock()

	s.forget()
	s.kernel = k
	return nil
}

// Set replaces all services of a sandbox. No table is created until there is a service.
//
// A change that only adds addresses without backends is deferred until the next change, Flush or Repair. Every service
// starts without backends, and most clients do not connect before the first backend is ready.
func (b *Balancer) Set(_ context.Context, path string, w Spec) error {
	w = Spec{maps.Clone(w.Services), maps.Clone(w.Sources)}
	s := b.find(path, !w.isEmpty())
	if s == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.gone || s.known && s.have.equal(w):
		s.deferred.Store(nil)
		return nil
	case s.known && addsOnlyRefusals(s.have, w):
		s.deferred.Store(&w)
		return nil
	}
	return s.commit(w)
}

// Flush writes the change that Set has deferred for a sandbox. It is cheap if there is none.
func (b *Balancer) Flush(path string) error {
	s := b.find(path, false)
	if s == nil || s.deferred.Load() == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if w := s.deferred.Load(); w != nil && !s.gone {
		return s.commit(*w)
	}
	return nil
}

// commit writes w and discards any deferred spec.
func (s *sandbox) commit(w Spec) error {
	defer s.deferred.Store(nil) // only afterwards, so that a concurrent Flush waits

	if err := s.write(w); err != nil {
		return fmt.Errorf("balance services in %s: %w", s.path, err)
	}
	return nil
}

// write updates the table to w and deletes connectionless flows that it no longer allows.
func (s *sandbox) write(w Spec) (err error) {
	fresh := s.known && s.have.Services == nil // the sandbox is known to have no table
	if s.kernel == nil {
		if s.kernel, err = dial(s.path); err != nil {
			return err
		}
	}

	if s.known && !fresh {
		err = s.kernel.change(s.have, w, s.path)
	} else {
		err = s.kernel.replace(w, s.path)
	}
	if err != nil {
		s.forget()
		return err
	}

	before := s.have
	s.have, s.known = w, true
	if w.Services == nil {
		s.have.Services = Services{}
	}

	if s.flows == nil {
		if err := nl.Enter(s.path, s.watchFlows); err != nil {
			return err
		}
	}

	stale := withStaleFlows(before.Services, w.Services)
	formerSources := before.Sources.without(w.Sources)
	if len(stale)+len(formerSources) == 0 {
		return nil
	}
	// Most containers use only TCP with services, and need no conntrack dump each time that a replica stops.
	if !addsAddress(before.Services, w.Services) && !s.datagrams && s.kernel.onlyTCP() {
		return nil
	}
	return s.deleteStale(stale, formerSources)
}

// watchFlows opens the conntrack counter and makes TCP tracking liberal, so that out-of-window packets are still
// translated. It must run in the sandbox's namespace.
func (s *sandbox) watchFlows() error {
	err := nl.SetSysctl("net/netfilter/nf_conntrack_tcp_be_liberal", "1")
	if err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	s.flows, err = os.Open("/proc/sys/net/netfilter/nf_conntrack_count")
	return err
}

// idle reports whether the sandbox has no tracked connections.
func (s *sandbox) idle() (bool, error) {
	b := make([]byte, 16)
	n, err := s.flows.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, fmt.Errorf("count connections: %w", err)
	}
	return strings.TrimSpace(string(b[:n])) == "0", nil
}

// forget drops the cached state and closes the connection, which may hold unread replies.
func (s *sandbox) forget() {
	if s.kernel != nil {
		s.kernel.close()
	}
	if s.flows != nil {
		_ = s.flows.Close()
	}
	s.kernel, s.flows, s.known, s.have = nil, nil, false, Spec{}
}

// deleteStale deletes the connectionless flows to the addresses of w that lead to none of their backends, so that their
// next packet picks one. It also deletes flows that were translated by the removed Sources in former: conntrack would
// mistake packets to the service's address for their replies. TCP and SCTP connections are left to finish.
func (s *sandbox) deleteStale(w Services, former Sources) error {
	if none, err := s.idle(); err != nil || none {
		return err // a conntrack dump takes milliseconds even if it is empty
	}

	return nl.Enter(s.path, func() error {
		_, err := nl.DeleteFlows(context.Background(), func(f nl.Flow) bool {
			backends, ours := w[f.Orig.Dst.Addr()]
			switch {
			case f.Proto == unix.IPPROTO_TCP || f.Proto == unix.IPPROTO_SCTP:
				return false
			case !ours:
				// After SNAT, a flow's replies are addressed to the translated source.
				return former[f.Orig.Src.Addr()] == f.Reply.Dst.Addr()
			}

			s.datagrams = true
			// After DNAT, a flow's replies come from its backend.
			return !slices.Contains(backends, f.Reply.Src.Addr())
		})
		return err
	})
}

// Forget releases the state of a sandbox that is about to be removed.
func (b *Balancer) Forget(path string) {
	b.mu.Lock()
	s := b.sandboxes[path]
	delete(b.sandboxes, path)
	b.mu.Unlock()
	if s == nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone = true
	s.forget()
}

// Repair rewrites the tables that were changed from inside their sandboxes and returns their number. It also removes
// empty tables that no connection needs any more, and writes the changes that Set has deferred.
func (b *Balancer) Repair(ctx context.Context) (repaired int, err error) {
	b.mu.Lock()
	all := slices.Collect(maps.Values(b.sandboxes))
	b.mu.Unlock()

	var errs []error
	for _, s := range all {
		if ctx.Err() != nil {
			break
		}
		changed, err := s.repair()
		if changed {
			repaired++
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("repair services in %s: %w", s.path, err))
		}
		if err := b.Flush(s.path); !errors.Is(err, os.ErrNotExist) { // its container may have exited
			errs = append(errs, err)
		}
	}
	return repaired, errors.Join(errs...)
}

func (s *sandbox) repair() (changed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.gone || !s.known || s.kernel == nil {
		return false, nil
	}
	if s.have.isEmpty() {
		return false, s.retire()
	}

	same, err := s.kernel.untouched()
	if err != nil || same {
		return false, err
	}

	if changed, err = s.kernel.differs(s.have); err != nil || !changed {
		return false, err
	}
	if err := s.kernel.replace(s.have, s.path); err != nil {
		return true, err
	}
	return true, s.deleteStale(s.have.Services, nil)
}

// retire removes a table without services, but only once the sandbox has no connections. Without the table, the kernel
// would stop translating the open ones.
func (s *sandbox) retire() error {
	if none, err := s.idle(); err != nil || !none {
		return err
	}
	if err := s.kernel.remove(); err != nil {
		return err
	}
	s.forget()
	s.known = true
	return nil
}

// Close releases all sandboxes. Their tables stay in force.
func (b *Balancer) Close() {
	b.mu.Lock()
	paths := slices.Collect(maps.Keys(b.sandboxes))
	b.mu.Unlock()
	for _, path := range paths {
		b.Forget(path)
	}
}
