package shim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	taskapi "github.com/containerd/containerd/api/runtime/task/v3"
	tasktypes "github.com/containerd/containerd/api/types/task"
	"github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2/runc"
	"github.com/containerd/containerd/v2/pkg/shutdown"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"github.com/containerd/log"
	"github.com/containerd/ttrpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/shim/wire"
)

// service wraps the runc task service and takes over the container's stdio.
type service struct {
	taskapi.TTRPCTaskService
	shutdown shutdown.Service

	deletedButListed atomic.Bool                  // the container is deleted, but the task service still lists it
	execOOMScore     atomic.Pointer[execOOMScore] // gives execs the container's OOM score under crun; nil under runc

	mu     sync.Mutex
	stdio  *stdio // nil unless Create has taken over the stdio
	bundle string // the container's bundle directory

	cgroups []string    // the paths that the container's cgroup may have, in all hierarchies
	main    *os.Process // holds a pidfd, so that it never stands for a later process with the same pid
}

// RegisterTTRPC implements containerd's shim.TTRPCService.
func (s *service) RegisterTTRPC(srv *ttrpc.Server) error {
	taskapi.RegisterTTRPCTaskService(srv, s)
	registerV2(srv, s) // for containerd 1.x
	return nil
}

// Create creates the container. In place of a path for stdout, the daemon passes a URI that describes the container's
// stdio and log; see package wire. Create replaces that URI with FIFOs in the bundle, which the shim serves itself.
// Meanwhile expectMove makes the kernel ready for runc's move of the process into its cgroup, which only saves time.
func (s *service) Create(ctx context.Context, r *taskapi.CreateTaskRequest) (*taskapi.CreateTaskResponse, error) {
	go expectMove(ctx)
	opts, ours, err := wire.ParseURI(r.Stdout)
	if err != nil {
		return nil, errgrpc.ToGRPC(err)
	}
	if !ours {
		return s.TTRPCTaskService.Create(ctx, r)
	}

	id := r.ID
	io, err := openStdio(r.Bundle, opts, func() {
		// Close the task service's write end too, or the container would never see EOF.
		_, _ = s.TTRPCTaskService.CloseIO(context.Background(), &taskapi.CloseIORequest{ID: id, Stdin: true})
	})
	if err != nil {
		return nil, errgrpc.ToGRPC(fmt.Errorf("open stdio: %w", err))
	}

	stdin, stdout, stderr := io.paths()
	r.Stdin = cmp.Or(stdin, r.Stdin) // the daemon may name a file for a container without input
	r.Stdout, r.Stderr = stdout, stderr
	r.Terminal = opts.TTY
	io.start()
	resp, err := s.TTRPCTaskService.Create(ctx, r)
	io.opened() // closes the write ends that have kept the output FIFOs open until now
	if err != nil {
		io.close()
		return nil, err
	}

	if io.input != nil {
		// On failure the container runs without input.
		if err := io.input.open(); err != nil {
			log.G(ctx).WithError(err).Warn("open stdin")
		}
	}

	score, err := applyOOMScore(r.Bundle, int(resp.Pid))
	if err != nil {
		log.G(ctx).WithError(err).Warn("set the container's OOM score")
	}
	s.execOOMScore.Store(score)

	main, _ := os.FindProcess(int(resp.Pid)) // it never fails on Linux

	s.mu.Lock()
	s.stdio, s.bundle, s.cgroups, s.main = io, r.Bundle, cgroupsOf(int(resp.Pid)), main
	s.mu.Unlock()
	return resp, nil
}

// Start starts a process. Only an exec enters the cgroup now; the main process did so in Create.
func (s *service) Start(ctx context.Context, r *taskapi.StartRequest) (*taskapi.StartResponse, error) {
	if r.ExecID != "" {
		go expectMove(ctx)
		if score := s.execOOMScore.Load(); score != nil {
			score.addStarting(ctx, 1)
			defer score.addStarting(ctx, -1)
		}
	}
	return s.TTRPCTaskService.Start(ctx, r)
}

// Kill signals the main process directly. The task service would run runc for each signal, which at a host's shutdown
// means one runc for every container at once.
func (s *service) Kill(ctx context.Context, r *taskapi.KillRequest) (*emptypb.Empty, error) {
	s.mu.Lock()
	main, bundle, dirs := s.main, s.bundle, s.cgroups
	s.mu.Unlock()

	// In a shared pid namespace the other processes do not die with the main one, so runc gives SIGKILL to them all.
	sig := syscall.Signal(r.Signal)
	targetsMainOnly := r.ExecID == "" && !r.All
	if main == nil || !targetsMainOnly || sig == syscall.SIGKILL && runc.ShouldKillAllOnExit(ctx, bundle) {
		return s.TTRPCTaskService.Kill(ctx, r)
	}

	err := main.Signal(sig)
	if errors.Is(err, os.ErrProcessDone) {
		err = fmt.Errorf("%w: %w", err, errdefs.ErrNotFound)
	}
	if freezer := cgroup.FreezerOf(dirs); err == nil && sig == syscall.SIGKILL && freezer != "" {
		cgroup.Thaw(freezer) // a frozen process cannot die in cgroup v1
	}
	return &emptypb.Empty{}, errgrpc.ToGRPC(err)
}

// Delete drains the container's output into the log, for a bounded time, before the task service closes the pipes.
func (s *service) Delete(ctx context.Context, r *taskapi.DeleteRequest) (*taskapi.DeleteResponse, error) {
	s.mu.Lock()
	io, bundle := s.stdio, s.bundle
	s.mu.Unlock()
	if r.ExecID != "" || io == nil {
		return s.TTRPCTaskService.Delete(ctx, r)
	}

	if st, err := s.State(ctx, &taskapi.StateRequest{ID: r.ID}); err == nil && st.Status == tasktypes.Status_STOPPED {
		io.drain(lastOutput)
	}

	resp, err := s.deleteTask(ctx, r)
	if err == nil {
		io.close()
		// noteDeleted writes a file that lets containerd's clean-up skip runc. Without the file, it is only slower.
		if err := noteDeleted(bundle, resp); err != nil {
			log.G(ctx).WithError(err).Warn("note deletion")
		}
	}
	return resp, err
}

// Pids includes the main process even after it has exited. At start-up containerd deletes shims without processes as
// leaked, which would lose the exit status of containers that exited while the daemon was down.
func (s *service) Pids(ctx context.Context, r *taskapi.PidsRequest) (*taskapi.PidsResponse, error) {
	if found := s.processes(); len(found) > 0 {
		return &taskapi.PidsResponse{Processes: found}, nil
	}

	resp, err := s.TTRPCTaskService.Pids(ctx, r)
	if err == nil && len(resp.Processes) > 0 {
		return resp, nil
	}
	st, serr := s.State(ctx, &taskapi.StateRequest{ID: r.ID})
	if serr != nil || st.Status != tasktypes.Status_STOPPED {
		return resp, err
	}
	return &taskapi.PidsResponse{Processes: []*tasktypes.ProcessInfo{{Pid: st.Pid}}}, nil
}

// processes lists the processes in the container's cgroup without running "runc ps". containerd asks every shim when
// the daemon starts, and runc's start-up time grows with the mounts of all containers.
func (s *service) processes() (found []*tasktypes.ProcessInfo) {
	s.mu.Lock()
	dirs := s.cgroups
	s.mu.Unlock()

	for i := 0; i < len(dirs) && found == nil; i++ {
		for _, pid := range cgroup.Processes(dirs[i]) {
			found = append(found, &tasktypes.ProcessInfo{Pid: uint32(pid)})
		}
	}
	return found
}
