package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
)

// resolverFDs is the name under which a shim keeps its container's resolver sockets.
const resolverFDs = "resolver"

// Sockets are the embedded resolver's sockets inside one sandbox.
type Sockets struct {
	UDP net.PacketConn
	TCP net.Listener
}

// files returns duplicates of both sockets, UDP first.
func (r *Sockets) files() ([]*os.File, error) {
	udp, ok1 := r.UDP.(*net.UDPConn)
	tcp, ok2 := r.TCP.(*net.TCPListener)
	if !ok1 || !ok2 {
		return nil, fmt.Errorf("resolver sockets are %T and %T, not kernel sockets", r.UDP, r.TCP)
	}
	u, err := udp.File()
	if err != nil {
		return nil, err
	}
	t, err := tcp.File()
	if err != nil {
		return nil, errors.Join(err, u.Close())
	}
	return []*os.File{u, t}, nil
}

// Close closes both sockets.
func (r *Sockets) Close() { _ = errors.Join(r.UDP.Close(), r.TCP.Close()) }

// socketsOf turns the files that a shim kept into sockets, and closes the files.
func socketsOf(files []*os.File) (*Sockets, error) {
	defer closeAll(files)

	if len(files) != 2 {
		return nil, fmt.Errorf("the shim kept %d resolver sockets, not 2", len(files))
	}

	udp, err := net.FilePacketConn(files[0])
	if err != nil {
		return nil, err
	}

	tcp, err := net.FileListener(files[1])
	if err != nil {
		return nil, errors.Join(err, udp.Close())
	}
	return &Sockets{udp, tcp}, nil
}

// Resume serves a container's DNS after a restart of the daemon, on the sockets kept by its shim.
func (nm *Names) Resume(ctx context.Context, c *inventory.Container, task *ctrd.Task, sandbox string) error {
	var sockets *Sockets
	files, err := task.LoadFDs(ctx, resolverFDs)
	if err == nil {
		sockets, err = socketsOf(files)
	}
	if err != nil {
		nm.cfg.Log.Warn("open new resolver sockets", "container", c.ID, "err", err)
		if sockets, err = nm.cfg.Sandboxes.OpenResolver(ctx, sandbox); err != nil {
			return err
		}
	}
	nm.serve(c, sockets)
	return nil
}

// namesTimeout bounds how long queries wait for the records of members whose daemon is down.
// Clients give up after five seconds, part of which the restart has used.
const namesTimeout = 2 * time.Second

// Release lets the resolver answer as soon as this host has the other hosts' records. It does not block.
//
// Answering earlier could deny a name that another host has just published. After a timeout the records saved by the last
// daemon are used, so only newer ones are missing.
func (nm *Names) Release() {
	nm.cfg.Background.Go(func() {
		ctx, cancel := context.WithTimeout(nm.cfg.Background.Context(), namesTimeout)
		defer cancel()
		if err := nm.cfg.Records.CaughtUp(ctx); err != nil && nm.cfg.Background.Context().Err() == nil {
			nm.cfg.Log.Warn("some members did not answer; using their records from before the restart", "err", err)
		}
		nm.cfg.Resolver.Release()
	})
}

// Listen opens the resolver's sockets in a sandbox.
func (nm *Names) Listen(ctx context.Context, sandbox string) (*Sockets, error) {
	sockets, err := nm.cfg.Sandboxes.OpenResolver(ctx, sandbox)
	if err != nil {
		return nil, fmt.Errorf("open the container's resolver: %w", err)
	}
	return sockets, nil
}

// Serve starts answering a container's queries.
// The task's shim gets the sockets too, so that queries wait rather than fail while the daemon restarts.
func (nm *Names) Serve(ctx context.Context, c *inventory.Container, task *ctrd.Task, sockets *Sockets) error {
	files, err := sockets.files()
	if err == nil {
		err = task.StoreFDs(ctx, resolverFDs, files)
		closeAll(files)
	}
	if err != nil {
		return fmt.Errorf("give the shim the resolver's sockets: %w", err)
	}
	failpoint.Reach("resolver-kept")

	nm.serve(c, sockets)
	return nil
}

// ForBuild returns the resolv.conf of a build step, which spec describes as a container. If the step needs the embedded
// resolver, ForBuild starts it, and running u stops it.
func (nm *Names) ForBuild(ctx context.Context, spec *container.Spec, status state.Status, u *undo.Steps) ([]byte, error) {
	if nm.NeedsResolver(spec, status.Endpoints) {
		sockets, err := nm.Listen(ctx, status.SandboxPath)
		if err != nil {
			return nil, err
		}
		nm.cfg.Resolver.Add(spec.ID, sockets.UDP, sockets.TCP, func() dnsd.View { return nm.view(*spec, status) })
		u.Add(func(context.Context) { nm.cfg.Resolver.Remove(spec.ID) })
	}
	return nm.resolvFile(spec, status.Endpoints)
}

// Stop stops answering a container's queries.
func (nm *Names) Stop(c *inventory.Container) {
	nm.sockets.Delete(c.ID)
	nm.cfg.Resolver.Remove(c.ID)
}

func (nm *Names) serve(c *inventory.Container, sockets *Sockets) {
	nm.sockets.Store(c.ID, sockets)
	nm.cfg.Resolver.Add(c.ID, sockets.UDP, sockets.TCP, nm.viewer(c))
}

// Repair restores the rules that lead to the resolver in the containers whose programs have removed them, and returns their number.
func (nm *Names) Repair(ctx context.Context) (repaired int, err error) {
	for _, c := range nm.cfg.Containers.All() {
		if !c.Op.TryLock() {
			continue // in the middle of a life-cycle step: the next round checks it
		}
		if sockets, isServed := nm.sockets.Load(c.ID); isServed {
			wasMissing, repairErr := nm.cfg.Sandboxes.RepairResolver(ctx, c.Status().SandboxPath, sockets.(*Sockets))
			if wasMissing {
				repaired++
			}
			err = errors.Join(err, repairErr)
		}
		c.Op.Unlock()
	}
	return repaired, err
}

// startResolver is Listen and Serve for a container that is already running.
func (nm *Names) startResolver(ctx context.Context, c *inventory.Container) error {
	task := c.Task()
	if task == nil {
		return apierror.Conflict("container %s is not running", c.ID)
	}

	sockets, err := nm.Listen(ctx, c.Status().SandboxPath)
	if err != nil {
		return err
	}

	if err := nm.Serve(ctx, c, task, sockets); err != nil {
		sockets.Close()
		return err
	}
	return nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}
