// Package survey gathers what package doctor judges: facts of this host, and by probes what the ways to the other hosts carry.
//
// Members ask each other for it over the connections that they have anyway. None can have another send to anybody but members,
// nor more than one survey at a time does; a host that is no member can ask for nothing.
package survey

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/doctor"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/probe"
)

// The streams by which members ask each other.
const (
	streamWatch  = "doctor-watch"  // for what arrives of one probe
	streamSurvey = "doctor-survey" // for a survey's facts
	streamFound  = "doctor-found"  // for what it has found by itself

	streamBox     = "doctor-container" // for a container
	streamAttempt = "doctor-attempt"   // for what becomes of a packet from one container to another
)

// Cluster is what is used of package cluster.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
	Standing() cluster.Standing
	Stream(ctx context.Context, node cluster.NodeID, name string, request any) (io.ReadCloser, error)
	SendProbe(node cluster.NodeID, token cluster.ProbeToken) error
	HearProbes(token cluster.ProbeToken, heard func()) (stop func())
}

// Rules are this host's packet rules.
type Rules interface {
	Refusals(ctx context.Context, others []netip.Addr, wanted []firewall.Wanted) ([]firewall.Refusal, error)
	Blocks(ctx context.Context) ([]firewall.Block, error)
}

// Survey is this host's part.
type Survey struct {
	log   *slog.Logger
	rules Rules
	in    atomic.Pointer[parts] // nil until they are there: the cluster is opened with what members can ask
	port  probe.Port

	now   func() time.Time
	one   sync.Mutex // a survey at a time
	found ledger

	mu      sync.Mutex
	watches int
	known   map[string]doctor.Host // what hosts last said of themselves: one that is silent may have told who closes its ports
}

// parts are what a Survey asks.
type parts struct {
	cluster Cluster
	boxes   Containers // nil: this host has none
}

// New makes a Survey, which can do nothing before Use.
func New(log *slog.Logger, rules Rules) *Survey {
	return &Survey{log: log, rules: rules, now: time.Now, known: map[string]doctor.Host{}}
}

// Use gives it the cluster, and this host's containers if it has any.
func (s *Survey) Use(c Cluster, boxes Containers) { s.in.Store(&parts{c, boxes}) }

func (s *Survey) parts() parts { return *s.in.Load() }

func (s *Survey) cluster() Cluster { return s.parts().cluster }

// read takes a member's request, if there is something to answer it with.
func (s *Survey) read(request json.RawMessage, into any) error {
	if s.in.Load() == nil {
		return cluster.ErrStarting
	}
	if err := json.Unmarshal(request, into); err != nil {
		return fmt.Errorf("read request: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return nil
}

// Streams are what members can ask of this host.
func (s *Survey) Streams() map[string]cluster.StreamFunc {
	return map[string]cluster.StreamFunc{
		streamWatch: s.serveWatch, streamSurvey: s.serveSurvey, streamFound: s.serveFound, streamBox: s.serveBox, streamAttempt: s.serveAttempt,
	}
}

// surveyTime bounds what one host needs for the ways from it.
const surveyTime = 15 * time.Second

// surveyPause is from the beginning of one survey to that of the next, whoever asks.
const surveyPause = 200 * time.Millisecond

// Own are the facts of this host, of the ways from it, and what the hosts at their ends say of themselves.
func (s *Survey) Own(ctx context.Context) (doctor.Facts, error) {
	s.one.Lock()
	defer s.one.Unlock()
	defer func(next <-chan time.Time) { <-next }(time.After(surveyPause))
	bounded, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()

	self := s.host(bounded)
	out := doctor.Facts{Hosts: []doctor.Host{self}} // and behind it those at the ends of Ways, in their order
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.cluster().Members() {
		if m.ID == s.cluster().Self().ID || !m.Addr.IsValid() {
			continue
		}
		wg.Go(func() {
			way, there := s.way(bounded, self, m)
			mu.Lock()
			defer mu.Unlock()
			out.Ways, out.Hosts = append(out.Ways, way), append(out.Hosts, there)
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return out, ctx.Err()
	}

	s.note(out)
	return out, nil
}

// All are the facts of all hosts that can be asked. One that this host does not reach is asked by another that does.
func (s *Survey) All(ctx context.Context) (doctor.Facts, error) {
	self := s.cluster().Self().ID
	told := map[cluster.NodeID]doctor.Facts{}
	giveUp := map[string]context.CancelFunc{} // by name
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.cluster().Members() {
		if m.ID == self {
			continue
		}
		asking, cancel := context.WithCancel(ctx)
		defer cancel()
		giveUp[m.Name] = cancel
		wg.Go(func() {
			f, err := call[doctor.Facts](asking, s, m.ID, streamSurvey, surveyRequest{})
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				told[m.ID] = f
			}
		})
	}

	own, err := s.Own(ctx)
	if err != nil {
		return own, err
	}

	for i, w := range own.Ways {
		if w.Control != doctor.Answered && !own.Hosts[i+1].Heard {
			giveUp[w.To]() // it would be waited for until the call ends
		}
	}
	wg.Wait()
	told[self] = own

	for _, m := range s.cluster().Members() {
		if _, ok := told[m.ID]; ok {
			continue
		}
		if by, ok := reaches(told, m.Name); ok {
			if f, err := call[doctor.Facts](ctx, s, by, streamSurvey, surveyRequest{Of: m.ID}); err == nil {
				told[m.ID] = f
			}
		}
	}
	return join(self, told), nil
}

// reaches finds a host that has reached another.
func reaches(told map[cluster.NodeID]doctor.Facts, name string) (cluster.NodeID, bool) {
	for id, f := range told {
		if slices.ContainsFunc(f.Ways, func(w doctor.Way) bool { return w.To == name && w.Control == doctor.Answered }) {
			return id, true
		}
	}
	return "", false
}

// join puts together what hosts have said. What a host says of itself counts for more than what it said to another before, but for
// its clock: that of self is what all are measured by.
func join(self cluster.NodeID, told map[cluster.NodeID]doctor.Facts) doctor.Facts {
	var out doctor.Facts
	ahead := map[string]time.Duration{}
	for _, h := range told[self].Hosts {
		ahead[h.Name] = h.Ahead
	}

	at := map[string]int{}
	for _, f := range told {
		out.Ways = append(out.Ways, f.Ways...)
		for i, h := range f.Hosts {
			h.Ahead = ahead[h.Name]
			j, there := at[h.Name]
			switch {
			case !there:
				at[h.Name] = len(out.Hosts)
				out.Hosts = append(out.Hosts, h)
			case i == 0 || !out.Hosts[j].Heard:
				out.Hosts[j] = h
			}
		}
	}
	return out
}

// surveyRequest asks a host for its own survey, or for another's that it is to ask in turn.
type surveyRequest struct {
	Of cluster.NodeID `json:"of,omitempty"`
}

func (s *Survey) serveSurvey(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
	var req surveyRequest
	if err := s.read(request, &req); err != nil {
		return nil, err
	}

	return answer(ctx, func(ctx context.Context, say func(any) error) error {
		var f doctor.Facts
		var err error
		if req.Of == "" || req.Of == s.cluster().Self().ID {
			f, err = s.Own(ctx)
		} else {
			f, err = call[doctor.Facts](ctx, s, req.Of, streamSurvey, surveyRequest{})
		}
		if err != nil {
			return err
		}
		return say(f)
	}), nil
}

// maxAnswer bounds what another host says: it knows of some dozens.
const maxAnswer = 4 << 20

// call asks a host, this one included, for one value.
func call[T any](ctx context.Context, s *Survey, node cluster.NodeID, name string, req any) (out T, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*surveyTime)
	defer cancel()
	r, err := s.cluster().Stream(ctx, node, name, req)
	if err != nil {
		return out, err
	}
	defer r.Close()
	return out, json.NewDecoder(io.LimitReader(r, maxAnswer)).Decode(&out)
}

// answer gives a stream of what do says, one JSON value after the other, until it returns or the reader is closed.
func answer(ctx context.Context, do func(ctx context.Context, say func(any) error) error) io.ReadCloser {
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // ends with the reader
	go func() {
		defer cancel()
		w.CloseWithError(do(ctx, json.NewEncoder(w).Encode))
	}()
	return stream{r, cancel}
}

type stream struct {
	*io.PipeReader
	cancel context.CancelFunc
}

// Close implements io.Closer.
func (s stream) Close() error {
	s.cancel()
	return s.PipeReader.Close()
}
