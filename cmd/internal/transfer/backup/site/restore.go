package site

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/image/bundle"
)

// Data restores the parts of a backup that are outside its manifest. Both methods can be repeated.
type Data interface {
	RestoreImages(ctx context.Context, all []bundle.Image) error
	RestoreVolumes(ctx context.Context, saved snapshot.Exported, nodeID string) error
}

// Restore carries a plan out, and can be repeated from any point. No service exists before all volumes and bindings do, so none can
// start on an empty volume.
func (s *Site) Restore(ctx context.Context, p *Plan, data Data, progress api.Progress) error {
	if err := s.putRecords(ctx, p, func(kind string) bool { return kind == object.KeySettings }); err != nil {
		return err
	}
	// A rehearsal's limits must be in place before any alert, job or container exists.
	if err := s.addLimits(ctx, p); err != nil {
		return err
	}
	if err := s.restoreObjects(ctx, p); err != nil {
		return err
	}
	// The releases are stored by now, and protect their images from garbage collection.
	if err := data.RestoreImages(ctx, p.manifest.Images); err != nil {
		return fmt.Errorf("restore the images: %w", err)
	}
	if err := s.restoreVolumes(ctx, p, data, progress); err != nil {
		return err
	}
	failpoint.Reach("backup-volumes-restored")
	if err := s.liftLimits(ctx, p); err != nil {
		return err
	}

	// If one service is refused, the others need their schedules all the same.
	servicesErr := s.restoreServices(ctx, p, progress)
	return errors.Join(servicesErr, s.putRecords(ctx, p, followsServices))
}

// followsServices reports whether records of a kind are restored after the services. Otherwise the leader would delete
// the history of a stack that has no services yet, and a copy schedule would be overdue before its volume exists.
func followsServices(kind string) bool {
	return kind == object.KeyStack || kind == object.KeySchedule || kind == object.KeyReplacement
}

// restoreObjects restores the keys, networks, node labels and records that services refer to.
func (s *Site) restoreObjects(ctx context.Context, p *Plan) error {
	if err := s.Keyring.AddKeys(ctx, p.manifest.Keys); err != nil {
		return err
	}
	for _, record := range ofKind(p.manifest.Records, keyspace.NetworkPrefix) {
		if err := s.Networks.Recreate(ctx, record.Value); err != nil {
			return err
		}
	}
	for _, n := range p.nodes {
		if err := s.setLabels(ctx, n); err != nil {
			return fmt.Errorf("set the labels of %s: %w", n.Name(), err)
		}
	}
	return s.putRecords(ctx, p, func(kind string) bool { return !followsServices(kind) && kind != object.KeySettings })
}

func (s *Site) setLabels(ctx context.Context, n object.Node) error {
	_, err := store.Update(ctx, s.Store, func() (store.Txn, error) {
		var spec node.Spec
		unchanged, err := store.GetJSON(ctx, s.Store, node.SpecKey(node.ID(n.ID)), store.ReadFromLeader, &spec)
		if err != nil || maps.Equal(spec.Labels, n.Spec.Labels) {
			return store.Txn{}, err
		}
		spec.Labels = n.Spec.Labels
		put, err := object.Put(unchanged.Key, spec)
		return store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{put}}, err
	})
	return err
}

// putRecords writes the records of some kinds.
func (s *Site) putRecords(ctx context.Context, p *Plan, includes func(kind string) bool) error {
	for _, put := range p.writes {
		if !includes(keyspace.Kind(put.Key)) {
			continue
		}
		if _, err := s.Store.Txn(ctx, store.Txn{Then: []store.Op{put}}); err != nil {
			return fmt.Errorf("store %s: %w", put.Key, err)
		}
	}
	return s.Synced(ctx)
}

// restoreVolumes restores the volumes' data, and then binds the replicas to the volumes.
func (s *Site) restoreVolumes(ctx context.Context, p *Plan, data Data, progress api.Progress) error {
	// An earlier attempt has finished this step, and its services may have written to the volumes since.
	if p.hasBegunServices {
		return nil
	}

	for _, saved := range p.copies {
		target := p.hosts.successorOf(saved.Host)
		names := strings.Join(saved.Names(), ", ")
		progress.Stream(fmt.Sprintf("Restoring %s to %s\n", names, target.Name()))
		if err := data.RestoreVolumes(ctx, saved, target.ID); err != nil {
			return fmt.Errorf("restore %s to %s: %w", names, target.Name(), err)
		}
	}
	for _, binding := range p.bindings {
		put, err := object.Put(binding.Key(), binding)
		if err == nil {
			_, err = s.Store.Txn(ctx, store.Txn{Then: []store.Op{put}})
		}
		if err != nil {
			return fmt.Errorf("bind %s to volume %s: %w", binding, binding.Volume, err)
		}
	}
	return nil
}
