package supervisor

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// Restore adopts the proxies and ports of the previous daemon: a proxy keeps serving while the daemon restarts.
// Restore must be called before any other part of the daemon reserves host ports.
func (s *Supervisor) Restore(ctx context.Context) {
	for _, token := range listTokens(s.cfg.ExecRoot) {
		if err := s.adopt(ctx, token); err != nil {
			s.cfg.Log.Warn("a proxy of the previous daemon does not answer, and will be replaced", "err", err)
		}
	}
	s.ports.restore(ctx)
}

// Restored signals that the rest of the host has been restored, which lets Run begin its work. From then on, and once
// Config.Settled is closed, RecordsChanged waits for Run.
func (s *Supervisor) Restored() { close(s.restored) }

// mayWork reports whether Run has nothing left to wait for.
func (s *Supervisor) mayWork() bool { return isClosed(s.restored) && isClosed(s.cfg.Settled) }

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// adopt connects to a proxy of the previous daemon, and gets the listening sockets back from it. token names the
// proxy's runtime directory.
func (s *Supervisor) adopt(ctx context.Context, token string) error {
	// A proxy must not pass for dead only because this daemon has been told to stop.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), responseTimeout)
	defer cancel()

	// If this file is missing, so is the control socket, and dial reports the error.
	containerID, _ := os.ReadFile(containerIDFile(s.cfg.ExecRoot, token))
	p, err := s.dial(token, string(containerID))
	if err != nil {
		return err
	}

	httpSockets, httpsSockets, err := p.client.Listeners(ctx)
	defer closeSockets(httpSockets, httpsSockets)
	if err != nil {
		// Once the proxy is forgotten, reconcile kills its container.
		return errors.Join(err, s.forget(token))
	}
	if len(httpSockets) == 0 && len(httpsSockets) == 0 {
		// The proxy is already finishing its last requests, or its start was interrupted.
		s.retire(ctx, p)
		return nil
	}

	if err := s.ports.adopt(httpSockets, httpsSockets); err != nil {
		return errors.Join(err, s.forget(token))
	}
	s.markListening(p)
	return nil
}

// waitForLocalStore waits until this host's copy of the cluster's store is as new as the adopted proxy's routing
// table. A daemon that was killed starts with an older copy, and a table built from that copy could lack routes and
// certificates that the proxy is serving.
func (s *Supervisor) waitForLocalStore(ctx context.Context) {
	requiredRev := s.adoptedSource.Rev
	backoff := wait.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		_, localRev, _ := s.cfg.Store.Range(ctx, object.KeyEdge, false)
		if localRev >= requiredRev {
			return
		}
		if !s.hasResponsiveProxy(ctx) {
			return // there is no routing table left to protect
		}
		if !backoff.Sleep(ctx) {
			return
		}

		// After `cluster recover`, even the leader may be at an older revision than the table.
		leaderCtx, cancel := context.WithTimeout(ctx, time.Second)
		_, leaderRev, err := s.cfg.Store.Range(leaderCtx, object.KeyEdge, true)
		cancel()
		if err == nil {
			requiredRev = min(requiredRev, leaderRev)
		}
	}
}

// hasResponsiveProxy reports whether a proxy accepts connections and responds on its control socket.
func (s *Supervisor) hasResponsiveProxy(ctx context.Context) bool {
	_, err := s.Counts(ctx)
	return err == nil && s.activeProxy() != nil
}
