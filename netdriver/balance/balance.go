// Package balance leads connections to a service's address to one of those that answer for it, in the kernel of whoever asks:
// an nftables table in the container's own network namespace turns the address into a backend's when a connection begins.
//
// Nobody has a service's address, so nobody answers when neighbours look for it; in a namespace without the table it leads
// nowhere. Which backend a connection went to is in the kernel's connection table, and stays there for as long as the kernel
// thinks that the connection lives, five days of silence for TCP, whatever the table says meanwhile. So a backend that is
// taken out loses no open connection, and gets no new one.
package balance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Wish says for each address to whom its connections go. Backends are of the address's family.
type Wish map[netip.Addr][]netip.Addr

func (w Wish) equal(o Wish) bool { return maps.EqualFunc(w, o, slices.Equal) }

// Balancer keeps the tables of this host's sandboxes, which it knows by their files' paths.
type Balancer struct {
	log *slog.Logger

	mu        sync.Mutex
	sandboxes map[string]*sandbox
}

// New makes a Balancer that knows of no sandbox.
func New(log *slog.Logger) *Balancer {
	return &Balancer{log: log.With("component", "balance"), sandboxes: map[string]*sandbox{}}
}

// sandbox is one that has a table, or had one.
type sandbox struct {
	path string

	mu     sync.Mutex // guards what follows
	kernel *kernel    // nil: none yet, or the last one failed
	flows  *os.File   // how many connections the kernel follows there
	known  bool       // have is what the table says
	have   Wish
	gone   bool
}

func (b *Balancer) find(path string, make bool) *sandbox {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.sandboxes[path]
	if s == nil && make {
		s = &sandbox{path: path, known: true}
		b.sandboxes[path] = s
	}
	return s
}

// Adopt looks whether an earlier daemon has left a table in a sandbox. It goes on as it is until Set.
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

// Set has a sandbox lead as the wish says, and nothing else. A sandbox that nothing was ever led in is left without a table.
func (b *Balancer) Set(_ context.Context, path string, w Wish) error {
	w = maps.Clone(w)
	maps.DeleteFunc(w, func(_ netip.Addr, backends []netip.Addr) bool { return len(backends) == 0 })
	s := b.find(path, len(w) > 0)
	if s == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.gone || s.known && s.have.equal(w) {
		return nil
	}
	if err := s.write(w); err != nil {
		return fmt.Errorf("lead services in %s: %w", path, err)
	}
	return nil
}

// write makes the table say w. What no connection is to go to any more loses those that have no end of their own.
func (s *sandbox) write(w Wish) (err error) {
	fresh := s.known && s.have == nil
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
	if w == nil {
		s.have = Wish{}
	}

	if s.flows == nil {
		if err := nl.Enter(s.path, s.watchFlows); err != nil {
			return err
		}
	}

	gone := lost(before, w)
	if len(gone) == 0 {
		return nil
	}

	if none, err := s.idle(); err != nil || none {
		return err // looking at them takes the kernel milliseconds, however few they are
	}
	return nl.Enter(s.path, func() error { return cut(gone) })
}

// watchFlows makes the calling thread's namespace, which is the sandbox's, one that the kernel goes on translating connections in
// of which it has missed packets, and opens their count.
func (s *sandbox) watchFlows() error {
	err := nl.SetSysctl("net/netfilter/nf_conntrack_tcp_be_liberal", "1")
	if err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	s.flows, err = os.Open("/proc/sys/net/netfilter/nf_conntrack_count")
	return err
}

// idle tells whether the sandbox has no connections.
func (s *sandbox) idle() (bool, error) {
	b := make([]byte, 16)
	n, err := s.flows.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, fmt.Errorf("count connections: %w", err)
	}
	return strings.TrimSpace(string(b[:n])) == "0", nil
}

// forget gives the connection up, and what is known by it: answers may still wait in it.
func (s *sandbox) forget() {
	if s.kernel != nil {
		s.kernel.close()
	}
	if s.flows != nil {
		_ = s.flows.Close()
	}
	s.kernel, s.flows, s.known, s.have = nil, nil, false, nil
}

// route is an address and one who answered for it.
type route struct{ address, backend netip.Addr }

// lost are the routes of before that are there no more.
func lost(before, now Wish) map[route]bool {
	out := map[route]bool{}
	for a, backends := range before {
		for _, b := range backends {
			if !slices.Contains(now[a], b) {
				out[route{a, b}] = true
			}
		}
	}
	return out
}

// cut ends, in the calling thread's namespace, what the kernel takes for connections on these routes and are none: the next
// packet of UDP, or of a ping, goes to another backend. TCP and SCTP say themselves when they end.
func cut(gone map[route]bool) error {
	_, err := nl.DeleteFlows(context.Background(), func(f nl.Flow) bool {
		return f.Proto != unix.IPPROTO_TCP && f.Proto != unix.IPPROTO_SCTP && gone[route{f.Orig.Dst.Addr(), f.Reply.Src.Addr()}]
	})
	return err
}

// Forget ends what is known of a sandbox that is about to be removed.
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

// Repair writes those tables again that somebody inside a sandbox has changed, and counts them. A table goes that leads nowhere,
// when no connection is left that needs it.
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
	}
	return repaired, errors.Join(errs...)
}

func (s *sandbox) repair() (changed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.gone || !s.known || s.kernel == nil {
		return false, nil
	}
	if len(s.have) == 0 {
		return false, s.retire()
	}

	same, err := s.kernel.untouched()
	if err != nil || same {
		return false, err
	}

	if changed, err = s.kernel.differs(s.have, s.path); err != nil || !changed {
		return false, err
	}
	return true, s.kernel.replace(s.have, s.path)
}

// retire removes the table if the sandbox has no connections. The kernel would stop translating those that there are.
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

// Close ends what is known of all. The tables stay.
func (b *Balancer) Close() {
	b.mu.Lock()
	paths := slices.Collect(maps.Keys(b.sandboxes))
	b.mu.Unlock()
	for _, path := range paths {
		b.Forget(path)
	}
}
