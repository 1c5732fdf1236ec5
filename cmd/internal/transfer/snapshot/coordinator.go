package snapshot

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
	Require(feature node.Feature, subject string) error
}

// Nodes describes the cluster's hosts.
type Nodes interface {
	NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error)
	NodeInspect(ctx context.Context, ref string) (swarm.Node, error)
}

// Config holds the dependencies of a [Coordinator].
type Config struct {
	Log     *slog.Logger
	Cluster Cluster
	Store   store.Store
	Peers   rpc.Sender
	Nodes   Nodes
	// Explain turns an error of the store into one for the user.
	Explain func(what string, err error) error
}

// Coordinator is the API's back end for copies, and on the leader runs their schedules. It needs no volumes of its own.
type Coordinator struct {
	cfg    Config
	stored object.ServiceCache
}

// NewCoordinator returns a Conductor.
func NewCoordinator(cfg Config) *Coordinator { return &Coordinator{cfg: cfg} }

// look reads this host's replica of the store, or asks the leader if fresh is set.
func (c *Coordinator) look(ctx context.Context, fresh bool) (*view, error) {
	if c.cfg.Cluster.Self().IsWorker() {
		return nil, apierror.Forbidden("only a manager knows the copies of volumes: repeat the command on one")
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	v, err := c.readView(ctx, fresh)
	if err != nil {
		return nil, c.cfg.Explain("find the volumes and their copies", err)
	}
	return v, nil
}

func (c *Coordinator) readView(ctx context.Context, fresh bool) (*view, error) {
	st := c.cfg.Store
	bindings, err := object.Bindings(ctx, st, fresh)
	if err != nil {
		return nil, err
	}

	schedules, err1 := object.Schedules(ctx, st, fresh)
	services, err2 := c.stored.Services(ctx, st, fresh)
	reports, err3 := object.Storages(ctx, st, fresh)
	hosts, err4 := c.cfg.Nodes.NodeList(ctx, nil)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, err
	}

	v := &view{bindings: bindings, services: map[string]*object.Service{}, schedules: map[string]*object.Schedule{}}
	for _, s := range services {
		v.services[s.Spec.Name] = s
	}
	for _, s := range schedules {
		v.schedules[s.Volume] = s
	}

	for _, m := range c.cfg.Cluster.Members() {
		i := slices.IndexFunc(hosts, func(h swarm.Node) bool { return h.ID == string(m.ID) })
		if i < 0 || m.Witness {
			continue
		}

		n := object.Node{Node: hosts[i], Worker: m.IsWorker()}
		if i := slices.IndexFunc(reports, func(r *object.Storage) bool { return r.Node == n.ID }); i >= 0 {
			n.Volumes, n.Snapshots = reports[i].Instances, reports[i].Snapshots
		}
		v.nodes = append(v.nodes, n)
	}
	slices.SortFunc(v.nodes, byName)
	return v, nil
}

// survey is look with what the hosts that answer have now, since their reports lag and have only the newest copies. The view has no
// copies but the named volume's.
func (c *Coordinator) survey(ctx context.Context, name string, fresh bool) (*view, error) {
	v, err := c.look(ctx, fresh)
	if err != nil {
		return nil, err
	}

	v.reported = v.kept(v.vouched)
	answered := make([]bool, len(v.nodes))
	var wg sync.WaitGroup
	for i := range v.nodes {
		wg.Go(func() {
			if n := &v.nodes[i]; ready(*n) {
				if s, err := ask(ctx, c, callHas, *n, name); err == nil {
					n.Volumes, n.Snapshots, answered[i] = s.Instances, s.Snapshots, true
				}
			}
		})
	}
	wg.Wait()

	for i := range v.nodes {
		n := &v.nodes[i]
		if n.Snapshots = filter(n.Snapshots, func(k object.Snapshot) bool { return k.Volume == name }); !answered[i] && len(n.Snapshots) > 0 {
			v.silent, n.Snapshots = append(v.silent, n.Name()), nil
		}
	}
	return v, nil
}

// resolve returns the node that a user has named.
func (c *Coordinator) resolve(ctx context.Context, v *view, ref string) (object.Node, error) {
	found, err := c.cfg.Nodes.NodeInspect(ctx, ref)
	if err != nil {
		return object.Node{}, err
	}

	n, member := v.node(found.ID)
	if !member {
		return n, apierror.Invalid("%s is a witness, which has no volumes", found.Description.Hostname)
	}
	return n, nil
}

// ask makes a call that is answered at once.
func ask[Req, Resp any](ctx context.Context, c *Coordinator, call rpc.Call[Req, Resp], n object.Node, req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	resp, err := call.Do(ctx, c.cfg.Peers, cluster.NodeID(n.ID), req)
	return resp, contact(n, err)
}

// contact words the errors that do not come from the node itself.
func contact(n object.Node, err error) error {
	switch _, answered := errors.AsType[*rpc.Error](err); {
	case errdefs.IsNotImplemented(err):
		return apierror.Unsupported("the minictl on %s knows no copies of volumes: upgrade it", n.Name())
	case !answered && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.DeadlineExceeded)):
		return apierror.Unavailable("lost contact with %s", n.Name())
	}
	return err
}

// session is the orders of one copy or restore. They last until close, or until one of their hosts is down: a daemon that hangs
// keeps its connections open.
type session struct {
	*Coordinator
	progress api.Progress
	life     context.Context
	end      context.CancelCauseFunc
	mu       sync.Mutex // see show
}

func (c *Coordinator) newSession(ctx context.Context, p api.Progress) *session {
	s := &session{Coordinator: c, progress: p}
	s.life, s.end = context.WithCancelCause(ctx)
	return s
}

func (s *session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end(nil)
}

func (s *session) watch(n object.Node) {
	for wait.Sleep(s.life, time.Second) {
		if !cluster.StateOf(s.cfg.Cluster.Members(), n.ID).Alive() {
			s.end(apierror.Unavailable("lost contact with %s", n.Name()))
		}
	}
}

// give sends a node an order, shows its progress and returns its result.
func give[Order any](s *session, stream rpc.Stream[Order], n object.Node, o Order) (line, error) {
	if !ready(n) {
		return line{}, apierror.Unavailable("%s is down", n.Name())
	}
	go s.watch(n)

	out, err := stream.Open(s.life, s.cfg.Peers, cluster.NodeID(n.ID), o)
	if err != nil {
		return line{}, cmp.Or(context.Cause(s.life), contact(n, err))
	}
	context.AfterFunc(s.life, func() { out.Close() })

	result := make(chan line)
	go func() {
		if err := s.follow(n, out, result); err != nil {
			s.end(err)
		}
	}()

	select {
	case l := <-result:
		return l, nil
	case <-s.life.Done():
		return line{}, context.Cause(s.life)
	}
}

// follow reads a node's lines to their end, and passes the result on.
func (s *session) follow(n object.Node, from io.Reader, result chan<- line) error {
	stall := time.AfterFunc(stallLimit, func() { s.end(apierror.Unavailable("the disk of %s has taken no write for %s", n.Name(), stallLimit)) })
	defer stall.Stop()

	in, missing := bufio.NewScanner(from), io.ErrUnexpectedEOF
	for in.Buffer(nil, maxAnswer); in.Scan(); {
		var l line
		if stall.Reset(stallLimit); json.Unmarshal(in.Bytes(), &l) != nil {
			break
		}

		switch {
		case missing == nil:
		case l.Done:
			missing = nil
			select {
			case result <- l:
			case <-s.life.Done():
			}
		case l.Volume != "":
			s.show(l)
		}
	}
	return contact(n, cmp.Or(in.Err(), missing))
}

// show passes progress on, unless the command has returned.
func (s *session) show(l line) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() == nil {
		s.progress.Status(untrusted.Line(l.Text), untrusted.Word(l.Volume), l.Current, l.Total)
	}
}

func (s *session) say(format string, a ...any) { s.progress.Stream(fmt.Sprintf(format+"\n", a...)) }
