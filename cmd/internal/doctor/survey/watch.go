package survey

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/doctor"
	"github.com/minictl/minictl/netdriver/probe"
)

const (
	watchTime  = surveyTime // of one watch at most
	maxWatches = 64         // at a time
)

// watchRequest asks a host to tell what arrives of a probe.
type watchRequest struct {
	Token probe.Token `json:"token"`
	// Caller is what the asking host says of itself. It may be silent when it is asked for that.
	Caller doctor.Host `json:"caller"`
}

// news is what a watcher tells. The first is about the host itself: from then on it looks out.
type news struct {
	Host   *doctor.Host   `json:"host,omitempty"`
	Blind  string         `json:"blind,omitempty"` // with Host: why it cannot look out for tunnels' packets
	Time   time.Time      `json:"time,omitzero"`   // with Host
	Gossip bool           `json:"gossip,omitempty"`
	Tunnel *probe.Arrival `json:"tunnel,omitempty"`
	Astray bool           `json:"astray,omitempty"` // the kernel has dropped packets for the way by which they came
}

func (s *Survey) serveWatch(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
	var req watchRequest
	if err := s.read(request, &req); err != nil {
		return nil, err
	}

	if i := slices.IndexFunc(s.cluster().Members(), func(m cluster.Member) bool { return m.Name == req.Caller.Name }); i >= 0 {
		s.remember(req.Caller)
	}
	if !s.enter() {
		return nil, fmt.Errorf("look out for probes: %d others do: %w", maxWatches, errdefs.ErrResourceExhausted)
	}

	return answer(ctx, func(ctx context.Context, say func(any) error) error {
		defer s.leave()
		ctx, cancel := context.WithTimeout(ctx, watchTime)
		defer cancel()
		s.watch(ctx, req.Token, say)
		return nil
	}), nil
}

func (s *Survey) watch(ctx context.Context, token probe.Token, say func(any) error) {
	var mu sync.Mutex
	tell := func(n news) { // whoever has gone has closed the stream, which ends ctx
		mu.Lock()
		defer mu.Unlock()
		_ = say(n)
	}
	heard := make(chan struct{}, 1)
	defer s.cluster().HearProbes([16]byte(token), func() {
		select {
		case heard <- struct{}{}:
		default:
		}
	})()

	host := s.host(ctx)
	hello := news{Host: &host, Time: s.now()}
	var w *probe.Watch
	if at := host.DataPath; at.IsValid() && !host.Witness {
		var err error
		if w, err = s.port.Listen(at, token); err != nil {
			hello.Blind = err.Error()
		}
	}
	if w != nil {
		defer w.Close()
	}
	before := astray()
	tell(hello)

	var wg sync.WaitGroup
	if w != nil {
		wg.Go(func() {
			w.See(ctx, func(a probe.Arrival) {
				tell(news{Tunnel: &a})
				if !a.Taken && astray() > before {
					tell(news{Astray: true})
				}
			})
		})
	}

	for done := false; !done; {
		select {
		case <-heard:
			tell(news{Gossip: true})
		case <-ctx.Done():
			done = true
		}
	}
	wg.Wait()
}

func (s *Survey) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watches == maxWatches {
		return false
	}
	s.watches++
	return true
}

func (s *Survey) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches--
}

// astray counts the packets that the kernel has dropped since they came by another interface than an answer would leave by.
func astray() (n int) {
	b, _ := os.ReadFile("/proc/thread-self/net/netstat")
	var names []string
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if names == nil || len(f) == 0 || f[0] != names[0] {
			names = f
			continue
		}
		for i, name := range names {
			if name == "IPReversePathFilter" && i < len(f) {
				_, _ = fmt.Sscan(f[i], &n)
			}
		}
		names = nil
	}
	return n
}
