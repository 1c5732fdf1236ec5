package datapath

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/feature/encryption"
)

// ApplyKeys implements encryption.Tunnel.
func (dp *DataPath) ApplyKeys(ctx context.Context) { dp.cfg.Tunnel.apply(ctx) }

// Report implements encryption.Tunnel.
func (dp *DataPath) Report() encryption.Report { return dp.cfg.Tunnel.Report() }

// tunnelCheck is how often the tunnel is compared with the kernel, and a data path that failed is applied again.
const tunnelCheck = 2 * time.Second

// FollowTunnel repairs the encrypted tunnel periodically, and updates the overlays' peers when the best path to a host
// changes. It runs until ctx ends.
func (dp *DataPath) FollowTunnel(ctx context.Context) {
	t := dp.cfg.Tunnel
	defer t.paths.Close()

	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		t.paths.Run(ctx, func() { dp.logTunnelError(ctx, dp.cfg.Networks.SetPeers(ctx, dp.cfg.Networks.Attached())) })
	})

	for range wait.Every(ctx, tunnelCheck) {
		t.repair(ctx)
		if dp.needsApply() {
			dp.logTunnelError(ctx, dp.Apply(ctx))
		}
	}
}

// needsApply reports whether encryption is on and the overlays may be out of date: the last Apply failed, the tunnel
// was recreated, or the data path has changed.
func (dp *DataPath) needsApply() bool {
	dp.mu.Lock()
	defer dp.mu.Unlock()

	now := dp.cfg.Tunnel.current()

	return now.encrypted && (!dp.followed || dp.made != now.made || dp.path != now.dataPath(dp.cfg.Cluster.Self()))
}

func (dp *DataPath) logTunnelError(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		dp.cfg.Log.Error("follow the tunnel", "err", err)
	}
}

// pathsWait bounds AwaitPaths. It covers a handshake that has to be repeated.
const pathsWait = 8 * time.Second

// AwaitPaths waits until the live hosts answer through the tunnel, so that a new container can reach their containers.
// It returns the hosts that have not answered in time.
func (dp *DataPath) AwaitPaths(ctx context.Context) []cluster.Member {
	ctx, cancel := context.WithTimeout(ctx, pathsWait)
	defer cancel()

	for {
		all := dp.cfg.Tunnel.Paths()
		silent := slices.DeleteFunc(dp.cfg.Cluster.Members(), func(m cluster.Member) bool { return !m.Alive() || !all[m.ID].Down })
		if len(silent) == 0 {
			return nil
		}

		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return silent
		}
	}
}
