package members

import (
	"cmp"
	"context"
	"io"
	"net/netip"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
)

// ClusterBackup writes the cluster's state, secrets included.
func (ms *Members) ClusterBackup(ctx context.Context, w io.Writer) error {
	b, err := ms.cfg.Recovery.Backup(ctx)
	if errdefs.IsUnavailable(err) {
		return ms.cfg.Quorum.Explain("back up the cluster", err)
	}
	if err != nil {
		return err
	}
	return b.Write(w)
}

// ClusterRestore makes this host the one that wrote the backup.
func (ms *Members) ClusterRestore(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (r api.ClusterRestoreResponse, err error) {
	b, err := cluster.ReadBackup(backup)
	if err != nil {
		return r, err
	}

	o, err := restoreOptions(req, b.Self)
	if err != nil {
		return r, err
	}

	if err := ms.cfg.Recovery.Restore(ctx, b, o); err != nil {
		return r, err
	}

	ms.cfg.Leases.Wake()
	ms.cfg.Announcer.RepublishAll()
	self := ms.cfg.Cluster.Self()
	r = api.ClusterRestoreResponse{
		NodeID:    string(self.ID),
		NodeName:  self.Name,
		ClusterID: ms.cfg.Cluster.ID(),
		Epoch:     ms.cfg.Cluster.Epoch(),
		Made:      b.Made,
	}
	for _, id := range ms.cfg.Cluster.Status().Missing {
		r.Missing = append(r.Missing, ms.nodeName(string(id)))
	}
	return r, ms.cfg.DataPath.Apply(ctx)
}

// restoreOptions returns the addresses to advertise: by default those in the backup, if this host has them.
func restoreOptions(req api.ClusterRestoreRequest, was cluster.Node) (cluster.InitOptions, error) {
	address := req.AdvertiseAddr
	if _, here := (advertise.Host{}).Interface(was.Addr.Addr()); here && address == "" {
		address = was.Addr.String()
		if _, here := (advertise.Host{}).Interface(was.DataPath); here {
			req.DataPathAddr = cmp.Or(req.DataPathAddr, was.DataPath.String())
		}
	}
	o, err := advertise.Options(address, req.DataPathAddr, was.DataPathPort)
	if err == nil && address == "" {
		o.Advertise = netip.AddrPortFrom(o.Advertise.Addr(), was.Addr.Port())
	}
	return o, err
}
