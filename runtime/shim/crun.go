package shim

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync"

	taskapi "github.com/containerd/containerd/api/runtime/task/v3"
	"github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2/runc"
	"github.com/containerd/containerd/v2/pkg/sys"
	"github.com/containerd/log"
	"google.golang.org/protobuf/types/known/emptypb"
)

// execOOMScore gives execs their container's OOM score. Under crun they inherit the shim's, which protects them from the OOM killer.
// Changing an exec's score after its start would miss its first children, so the shim takes on the container's while it starts one.
type execOOMScore struct {
	shim, container int

	mu       sync.Mutex
	starting int // execs
}

// applyOOMScore gives a container that has just been created the OOM score in its specification, since crun before 1.9
// takes a score of 0 to mean that no score is set. It returns the scores for the container's execs, or nil for runc,
// which sets all scores itself.
func applyOOMScore(bundle string, pid int) (*execOOMScore, error) {
	runtime, err := runc.ReadRuntime(bundle)
	if err != nil || runtime != "crun" {
		return nil, err
	}

	shim, err := sys.GetOOMScoreAdj(os.Getpid())
	if err != nil {
		return nil, err
	}
	container, err := requestedOOMScore(bundle)
	if err != nil {
		return nil, err
	}
	return &execOOMScore{shim: shim, container: container}, sys.SetOOMScore(pid, container)
}

func requestedOOMScore(bundle string) (int, error) {
	data, err := os.ReadFile(filepath.Join(bundle, "config.json"))
	if err != nil {
		return 0, err
	}

	var spec struct{ Process struct{ OOMScoreAdj int } }
	err = json.Unmarshal(data, &spec)
	return spec.Process.OOMScoreAdj, err
}

// addStarting changes the number of execs that are starting, and sets the shim's score accordingly.
func (o *execOOMScore) addStarting(ctx context.Context, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.starting += n
	score := o.shim
	if o.starting > 0 {
		score = o.container
	}
	if err := sys.SetOOMScore(os.Getpid(), score); err != nil {
		log.G(ctx).WithError(err).Warn("set the OOM score")
	}
}

// deleteTask deletes the task, and also succeeds if an interrupted deletion has already removed crun's record of the
// container. containerd's task service recognizes only runc's error message for that case. After crun's error, the
// service has closed the streams and unmounted the root, but still lists the container.
func (s *service) deleteTask(ctx context.Context, r *taskapi.DeleteRequest) (*taskapi.DeleteResponse, error) {
	resp, err := s.TTRPCTaskService.Delete(ctx, r)
	if err == nil || !strings.HasSuffix(err.Error(), r.ID+"`: No such file or directory") {
		return resp, err
	}

	st, err := s.State(ctx, &taskapi.StateRequest{ID: r.ID})
	if err != nil {
		return nil, err
	}
	s.deletedButListed.Store(true)
	return &taskapi.DeleteResponse{Pid: st.Pid, ExitStatus: st.ExitStatus, ExitedAt: st.ExitedAt}, nil
}

// Shutdown ends the shim once its container is deleted.
func (s *service) Shutdown(ctx context.Context, r *taskapi.ShutdownRequest) (*emptypb.Empty, error) {
	// The task service does not shut down while it lists a container; see deleteTask.
	if s.deletedButListed.Load() {
		s.shutdown.Shutdown()
	}
	return s.TTRPCTaskService.Shutdown(ctx, r)
}
