package members

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/feature/backup"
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
func (ms *Members) ClusterRestore(ctx context.Context, req api.ClusterRestoreRequest, file io.Reader) (r api.ClusterRestoreResponse, err error) {
	b, err := backup.Read(file)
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
		Notice:    advertise.Notice(self),
	}
	for _, id := range ms.cfg.Cluster.Status().Missing {
		r.Missing = append(r.Missing, ms.nodeName(string(id)))
	}
	return r, ms.cfg.DataPath.Apply(ctx)
}

// ClusterRestorePlan says what ClusterRestore would do, or why it would be refused.
func (ms *Members) ClusterRestorePlan(ctx context.Context, req api.ClusterRestoreRequest, file io.Reader) (api.ClusterRestorePlan, error) {
	saved, err := backup.Read(file)
	if err != nil {
		return api.ClusterRestorePlan{}, err
	}
	options, err := restoreOptions(req, saved.Self)
	if err != nil {
		return api.ClusterRestorePlan{}, err
	}
	self, err := ms.cfg.Recovery.PlanRestore(ctx, saved, options)
	if err != nil {
		return api.ClusterRestorePlan{}, err
	}

	plan := api.ClusterRestorePlan{NodeID: string(self.ID), NodeName: self.Name, Addr: self.Addr.String(), Made: saved.Made}
	for _, member := range saved.Nodes(self) {
		if member.ID != self.ID {
			plan.Missing = append(plan.Missing, member.Name)
		}
	}
	return plan, nil
}

func restoreOptions(req api.ClusterRestoreRequest, was cluster.Node) (cluster.InitOptions, error) {
	options, err := restoreAddresses(req, was)
	options.Encrypt = req.Encrypt
	return options, err
}

// restoreAddresses returns the addresses to advertise: by default those in the backup, if this host has the one it listened on.
func restoreAddresses(req api.ClusterRestoreRequest, was cluster.Node) (cluster.InitOptions, error) {
	f := advertise.Flags{Advertise: req.AdvertiseAddr, Listen: req.ListenAddr, DataPath: req.DataPathAddr, DataPathPort: was.DataPathPort}
	if f.Advertise != "" || f.Listen != "" {
		return f.Options()
	}

	if _, here := (advertise.Host{}).Interface(was.LocalAddr().Addr()); !here {
		f.Listen = fmt.Sprintf(":%d", was.Addr.Port())
		return f.Options()
	}

	f.Advertise, f.Listen = was.Addr.String(), was.LocalAddr().String()
	if _, here := (advertise.Host{}).Interface(was.LocalDataPath()); here {
		f.DataPath = cmp.Or(f.DataPath, was.DataPath.String())
	}

	o, err := f.Options()
	o.DialOut = was.DialOut
	return o, err
}
