package snapshot

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// This file restores volumes from an off-site backup. The coordinator takes the part of the backup host: the target fetches tar
// archives from it. So the data takes no room on the way, and a worker needs no credentials.

// streamFetchArchive is like streamFetch, but asks the coordinator.
var streamFetchArchive = rpc.Stream[stepRequest]{Name: callPrefix + "fetch-archive", Callers: rpc.Members, Bulk: true}

// Archives is an exported snapshot, with the means to read it.
type Archives struct {
	Exported
	// Write produces the archive that ExportedVolume.File names.
	Write func(ctx context.Context, file string, w io.Writer) error
}

// sharedArchives are the archives that the target of a restore may fetch.
type sharedArchives struct {
	*Archives
	session  *session
	targetID string
}

// Handlers returns the handlers of the calls that other hosts make to a coordinator.
func (c *Coordinator) Handlers() rpc.Handlers {
	return rpc.Handlers{streamFetchArchive.Handle(c.serveFetchArchive)}
}

func (c *Coordinator) serveFetchArchive(ctx context.Context, req stepRequest) (io.ReadCloser, error) {
	shared := c.archives.Get(req.ID)
	if shared == nil || shared.targetID != string(cmp.Or(rpc.Peer(ctx), c.cfg.Cluster.Self().ID)) {
		return nil, errUnknownOrder
	}
	i := slices.Index(shared.Names(), req.Volume)
	if i < 0 {
		return nil, errUnknownOrder
	}
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		err := shared.Write(ctx, shared.Volumes[i].File, w)
		if err != nil && ctx.Err() == nil {
			// The cause may name the repository. It is for the user, and not for the target.
			shared.session.cancel(err)
			return errUnknownOrder
		}
		return ctx.Err()
	}), nil
}

// shareSnapshot lets the plan's target fetch the data until the session ends. The result describes the volumes.
func (s *session) shareSnapshot(plan restorePlan, restoreID string) (message, error) {
	if plan.archives == nil {
		leftovers, err := s.convertIfReplaced(plan)
		if err != nil {
			return message{}, err
		}
		return sendOrder(s, streamShare, plan.backupHost, shareOrder{
			order:      order{ID: restoreID, PeerID: plan.target.ID},
			SnapshotID: plan.snapshot.ID,
			Leftovers:  leftovers,
		})
	}
	s.archives.Put(restoreID, &sharedArchives{Archives: plan.archives, session: s, targetID: plan.target.ID})
	context.AfterFunc(s.ctx, func() { s.archives.Delete(restoreID) })
	return message{Volumes: plan.archives.records(), Size: plan.archives.Size()}, nil
}

// PlanImport is VolumeRestorePlan for archives, which must have req.Volume.
func (c *Coordinator) PlanImport(ctx context.Context, from Archives, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error) {
	plan, err := c.planImport(ctx, from, req)
	if err != nil {
		return api.VolumeRestorePlan{}, err
	}
	return plan.describe(), nil
}

// Import is VolumeRestore for archives, which must have req.Volume.
func (c *Coordinator) Import(ctx context.Context, from Archives, req api.VolumeRestoreRequest, progress api.Progress) error {
	plan, err := c.planImport(ctx, from, req)
	if err != nil {
		return err
	}
	return c.runRestore(ctx, plan, req, progress)
}

func (c *Coordinator) planImport(ctx context.Context, from Archives, req api.VolumeRestoreRequest) (restorePlan, error) {
	v, err := c.loadLiveView(ctx, req.Volume, store.ReadFromLeader)
	if err != nil {
		return restorePlan{}, err
	}
	if req.Only {
		from.Volumes = xslices.Filter(from.Volumes, func(vol ExportedVolume) bool { return vol.Name == req.Volume })
	}
	for _, vol := range from.Volumes {
		exists := slices.ContainsFunc(v.instances(), func(inst instance) bool { return inst.Name == vol.Name })
		lacksDirectory := vol.ReplacesBind() && !exists && v.directoryOf(vol.Name) == ""
		if lacksDirectory && req.As == "" {
			return restorePlan{}, apierror.Conflict("%s is the directory of a bind mount, and no service says where that is. "+
				"Deploy its stack first, or get the files in a new volume:\n    minictl backup restore %[1]s --at %s --as NAME", vol.Name, from.ID)
		}
	}
	return c.completePlan(ctx, c.newImportPlan(v, from, req.Volume), req)
}

// newImportPlan presents archives as a snapshot of the named volume that this host stores.
func (c *Coordinator) newImportPlan(v *view, from Archives, name string) restorePlan {
	self := v.Node(string(c.cfg.Cluster.Self().ID))
	plan := restorePlan{view: v, archives: &from, backupHost: self, names: from.Names(), lineages: map[string]lineage{}}
	snap := &plan.snapshot
	snap.VolumeCopy = api.VolumeCopy{ID: from.ID, Volume: name, Time: from.Time, Source: from.Host, Host: self.Name()}
	snap.TotalSize = from.Size()
	for _, vol := range from.Volumes {
		plan.lineages[vol.Name] = newLineage(vol.Name, vol.ID)
		snap.HasBind = snap.HasBind || vol.ReplacesBind()
		if vol.Name == name {
			snap.InstanceID = vol.ID
			snap.Size = vol.Size
		} else {
			snap.With = append(snap.With, vol.Name)
		}
	}
	return plan
}

// Install puts archives on a host, as volumes with the IDs that they have. It is for volumes whose services do not exist yet, and binds
// no replica. Present volumes of those names are kept as a snapshot.
func (c *Coordinator) Install(ctx context.Context, from Archives, nodeID string, progress api.Progress) error {
	first := from.Volumes[0]
	v, err := c.loadLiveView(ctx, first.Name, store.ReadFromLeader)
	if err != nil {
		return err
	}
	plan := c.newImportPlan(v, from, first.Name)
	plan.target = v.Node(nodeID)
	if instanceOn(plan.target, first.Name).ID == first.ID {
		return nil // an earlier attempt has installed them
	}

	s := c.newSession(ctx, progress)
	defer s.close()
	restoreID := state.NewID()
	shared, err := s.shareSnapshot(plan, restoreID)
	if err != nil {
		return err
	}
	directories := map[string]string{}
	for _, vol := range from.Volumes {
		directories[vol.Name] = vol.BindSource
	}
	_, err = sendOrder(s, streamRestore, plan.target, restoreOrder{
		order:        order{ID: restoreID, PeerID: plan.backupHost.ID},
		Volumes:      shared.Volumes,
		Size:         shared.Size,
		Directories:  directories,
		FromArchives: true,
	})
	if err != nil {
		return err
	}
	if err := s.saveReplacedVolumes(plan, restoreID); err != nil {
		return err
	}
	_, err = callHost(ctx, c, callSwap, plan.target, stepRequest{ID: restoreID})
	return err
}
