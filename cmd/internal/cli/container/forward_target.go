package container

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/forward"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// forwardPatience is how long a connection waits for a replica, and forwardAttempt how long for one that does not answer.
	forwardPatience = time.Minute
	forwardAttempt  = 10 * time.Second
	// lookAgain is how long the choice of a replica holds.
	lookAgain = 500 * time.Millisecond
)

// target is where port-forward leads: a container, or whichever replica serves.
type target struct {
	c    *console.Console
	ref  string
	find func(context.Context) (destination, error)

	mu      sync.Mutex // also for c
	at      destination
	err     error // of the last look
	looked  time.Time
	tunnels map[string]*forward.Tunnel // by container
	said    string                     // the last complaint
}

// destination is a container on a host.
type destination struct {
	node, container string
	ready           bool // its ports are as open as they will be
}

// findTarget connects to a service or, if there is none of that name, to a container. As in kubectl, a prefix may say which.
func findTarget(ctx context.Context, c *console.Console, ref string) (*target, error) {
	kind, name, found := strings.Cut(ref, "/")
	if !found {
		kind, name = "", ref
	}

	t := &target{c: c, ref: name, tunnels: map[string]*forward.Tunnel{}}
	switch kind {
	case "", "service", "svc":
		t.find = t.replica
	case "container":
		t.find = t.container
	default:
		return nil, fmt.Errorf("invalid target %q: want the name of a service or a container, service/NAME or container/NAME", ref)
	}

	var err error
	if t.at, err = t.find(ctx); kind == "" && (errdefs.IsNotFound(err) || errdefs.IsUnavailable(err)) { // the latter on a worker
		noService := err
		t.find = t.container
		if t.at, err = t.find(ctx); errdefs.IsNotFound(err) {
			err = errors.Join(noService, err)
		}
	}
	if err != nil {
		return nil, err
	}

	t.looked = time.Now()
	return t, t.connect(ctx, t.at)
}

func (t *target) replica(ctx context.Context) (destination, error) {
	task, err := findReplica(ctx, t.c, t.ref)
	if err != nil {
		return destination{}, err
	}
	ready := api.TaskServes(task)
	return destination{task.NodeID, task.Status.ContainerStatus.ContainerID, ready}, nil
}

func (t *target) container(ctx context.Context) (destination, error) {
	cl, err := t.c.Client()
	if err != nil {
		return destination{}, err
	}

	r, err := cl.ContainerInspect(ctx, t.ref, client.ContainerInspectOptions{})
	switch {
	case err != nil:
		return destination{}, err
	case !r.Container.State.Running:
		return destination{}, fmt.Errorf("container %s is not running", t.ref)
	}
	return destination{t.c.Daemon.Node, r.Container.ID, true}, nil
}

// connect opens the tunnel to a container unless it is open, and closes those to its predecessors that nobody uses.
func (t *target) connect(ctx context.Context, at destination) error {
	maps.DeleteFunc(t.tunnels, func(id string, tunnel *forward.Tunnel) bool {
		over := tunnel.Broken() || id != at.container && tunnel.Idle()
		if over {
			_ = tunnel.Close()
		}
		return over
	})
	if t.tunnels[at.container] != nil {
		return nil
	}

	cl, err := t.c.ClientOn(at.node)
	if err != nil {
		return err
	}

	tunnel, err := clusterapi.New(cl).Forward(ctx, at.container)
	if err == nil {
		t.tunnels[at.container] = tunnel
	}
	return err
}

// current returns the tunnel for a new connection, by a look that is not older than since.
func (t *target) current(ctx context.Context, since time.Time) (*forward.Tunnel, destination, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.looked.Before(since) {
		t.err, t.looked = t.look(ctx), time.Now()
	}
	return t.tunnels[t.at.container], t.at, t.err
}

// look keeps to an open tunnel while the managers cannot be asked.
func (t *target) look(ctx context.Context) error {
	at, err := t.find(ctx)
	if tunnel := t.tunnels[t.at.container]; errdefs.IsUnavailable(err) && tunnel != nil && !tunnel.Broken() {
		return nil
	}
	if err != nil {
		return err
	}

	if err := t.connect(ctx, at); err != nil {
		return err
	}
	if at.container != t.at.container {
		fmt.Fprintf(t.c.Err, "New connections go to container %.12s of %s\n", at.container, t.ref)
	}
	t.at = at
	return nil
}

// carry joins a local connection to a port of the target. It waits for a replica that is being replaced.
func (t *target) carry(ctx context.Context, conn *net.TCPConn, port uint16) {
	defer conn.Close()

	began := time.Now()
	for since := began.Add(-lookAgain); ; {
		s, final, err := t.dial(ctx, port, since)
		switch {
		case err == nil:
			t.say(nil, "")
			s.Join(ctx, conn)
			return
		case ctx.Err() != nil:
			return
		case final && since.Before(began): // the replica may have been told to stop since the last look
			since = time.Now()
			continue
		case final || time.Since(began) > forwardPatience:
			t.say(err, "A connection was refused")
			_ = conn.SetLinger(0)
			return
		}

		t.say(err, "A connection waits")
		since = time.Now()
		wait.Sleep(ctx, lookAgain)
	}
}

// dial makes one attempt. Its error is final if waiting would not help.
func (t *target) dial(ctx context.Context, port uint16, since time.Time) (_ forward.Stream, final bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, forwardAttempt)
	defer cancel()

	tunnel, at, err := t.current(ctx, since)
	if err != nil {
		return forward.Stream{}, false, err
	}

	s, err := tunnel.Dial(ctx, port)
	if err != nil && (tunnel.Broken() || ctx.Err() != nil) {
		err = fmt.Errorf("the host of %s does not answer", t.ref)
	}
	return s, at.ready && errors.Is(err, forward.ErrRefused), err
}

// say prints a complaint, unless it is the same as the last and no connection has succeeded in between.
func (t *target) say(err error, what string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if err == nil {
		t.said = ""
	} else if text := what + ": " + t.c.Explain(err); text != t.said {
		t.said = text
		fmt.Fprintln(t.c.Err, text)
	}
}

func (t *target) close() {
	for _, tunnel := range t.tunnels {
		_ = tunnel.Close()
	}
}
