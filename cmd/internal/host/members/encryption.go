package members

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Encryption is the cluster's agreement on encrypting containers' packets.
type Encryption interface {
	Update(ctx context.Context, c encryption.Change) error
	Follow(ctx context.Context) error
	Progress(ctx context.Context) ([]string, error)
	Phase(ctx context.Context) encryption.Phase
	Keys() encryption.Keys
}

// ClusterUpdate changes the cluster's encryption or MTU.
func (ms *Members) ClusterUpdate(ctx context.Context, req api.ClusterUpdateRequest) error {
	if !ms.cfg.Cluster.Clustered() {
		return apierror.New(errdefs.ErrFailedPrecondition, "this host is in no cluster: minictl cluster init takes --encrypt and --data-path-mtu")
	}

	if req.FailoverDelay != nil {
		if err := ms.setFailoverDelay(ctx, *req.FailoverDelay); err != nil {
			return err
		}
	}
	if req.FastPath != nil {
		if err := ms.setFastPath(ctx, *req.FastPath); err != nil {
			return err
		}
	}
	if req.Encrypt == nil && !req.RotateKeys && req.DataPathMTU == nil {
		return nil
	}

	err := ms.cfg.Encryption.Update(ctx, encryption.Change{Encrypt: req.Encrypt, RotateKeys: req.RotateKeys, MTU: req.DataPathMTU})
	if errdefs.IsUnavailable(err) {
		return ms.cfg.Quorum.Explain("update the cluster", err)
	}
	if err != nil || req.Encrypt == nil || *req.Encrypt {
		return err
	}

	return ms.cfg.Quorum.Synced(ctx) // the next command may be another host's `cluster advertise`, which reads its own copy
}

// ClusterUpdateProgress returns what the last update waits for.
func (ms *Members) ClusterUpdateProgress(ctx context.Context) (p api.ClusterUpdateProgress, err error) {
	p.Waiting, err = ms.cfg.Encryption.Progress(ctx)
	if errdefs.IsUnavailable(err) {
		err = ms.cfg.Quorum.Explain("follow the cluster's update", err)
	}

	return p, err
}

// applyDataPath is for a host that enters a cluster, and should rather not if it can have no tunnel.
func (ms *Members) applyDataPath(ctx context.Context) error {
	return errors.Join(ms.cfg.DataPath.Apply(ctx), ms.cfg.Tunnel.Fault())
}

// unreached waits for the tunnels of a host that has just joined, and names the hosts that do not answer.
func (ms *Members) unreached(ctx context.Context) (hosts []string) {
	if self := ms.cfg.Cluster.Self(); !self.Tunnel.Encrypted || self.Witness {
		return nil
	}

	for _, m := range ms.cfg.DataPath.AwaitPaths(ctx) {
		hosts = append(hosts, fmt.Sprintf("%s (%s)", m.Name, m.TunnelAddr()))
	}

	return hosts
}
