package site

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// noteRehearsal says how the restored cluster will treat the cluster that was backed up, and the rest of the world.
func (p *Plan) noteRehearsal() {
	switch {
	case p.Choices.BlocksOutside:
		p.notef("This cluster becomes a rehearsal. %s\n%s To allow that, add --allow-outside.", api.RehearsalLimits, api.OutsideIsBlocked)
	case p.Choices.Rehearsal:
		p.notef("This cluster becomes a rehearsal. %s\n%s", api.RehearsalLimits, api.OutsideIsAllowed)
	default:
		p.notef("If the old cluster still runs, add --rehearsal. Otherwise both will run the jobs, send the alerts and take backups.")
	}
}

// skipUnblockableServices leaves out the services that hosts would refuse to start while they block the outside. A stopped service
// would not do, because a rollback starts it, and would fail.
func (p *Plan) skipUnblockableServices() error {
	if !p.Choices.BlocksOutside {
		return nil
	}
	for _, service := range slices.Clone(p.manifest.Services) {
		if name := p.manifest.unblockableNetwork(service); name != "" {
			if err := p.skipWithJoiners(service.Spec.Name, "the outside cannot be blocked on its network "+name); err != nil {
				return err
			}
		}
	}
	return nil
}

// skipWithJoiners leaves out a service, and the services that would wait to join its container, as by network_mode.
func (p *Plan) skipWithJoiners(name, reason string) error {
	if !slices.ContainsFunc(p.manifest.Services, func(service *object.Service) bool { return service.Spec.Name == name }) {
		return nil // it was left out for another reason
	}
	p.notef("%s is left out, because %s. To run it, add --allow-outside.", name, reason)
	if err := p.manifest.skipService(name); err != nil {
		return err
	}

	for _, other := range slices.Clone(p.manifest.Services) {
		joins := object.ParseOptions(other.Spec.TaskTemplate).Joins
		if slices.ContainsFunc(joins, func(join object.Join) bool { return join.Service == name }) {
			if err := p.skipWithJoiners(other.Spec.Name, "it needs the container of "+name); err != nil {
				return err
			}
		}
	}
	return nil
}

// unblockableNetwork returns the name of a service's network on which hosts cannot block the outside, or "".
func (m *Manifest) unblockableNetwork(service *object.Service) string {
	drivers := map[string]string{network.NetworkHost: "host"}
	for _, record := range slices.Concat(ofKind(m.Records, keyspace.NetworkPrefix), ofKind(m.Records, keyspace.PerHostNetworkPrefix)) {
		var saved struct{ Name, Driver string }
		if json.Unmarshal(record.Value, &saved) == nil {
			drivers[saved.Name] = saved.Driver
		}
	}

	for _, attachment := range service.Spec.TaskTemplate.Networks {
		if driver, known := drivers[attachment.Target]; known && object.BypassesFirewall(driver) {
			return attachment.Target
		}
	}
	return ""
}

// addLimits puts the limits of a rehearsal in force, if the plan has any. It lifts none of an earlier rehearsal's limits, because
// that rehearsal's containers may still be stopping.
func (s *Site) addLimits(ctx context.Context, p *Plan) error {
	if p.Choices.BlocksOutside {
		if err := s.setOutsideBlocked(ctx, true); err != nil {
			return err
		}
	}
	if p.Choices.Rehearsal {
		return s.setRehearsal(ctx, true)
	}
	return nil
}

// liftLimits ends the limits of an earlier rehearsal that the plan does not have.
func (s *Site) liftLimits(ctx context.Context, p *Plan) error {
	if !p.Choices.BlocksOutside {
		if err := s.setOutsideBlocked(ctx, false); err != nil {
			return err
		}
	}
	if !p.Choices.Rehearsal {
		return s.setRehearsal(ctx, false)
	}
	return nil
}

func (s *Site) setOutsideBlocked(ctx context.Context, blocked bool) error {
	_, err := s.Store.Txn(ctx, store.Txn{Then: []store.Op{object.SetOutsideBlocked(blocked)}})
	return err
}

func (s *Site) setRehearsal(ctx context.Context, isRehearsal bool) error {
	_, err := store.Update(ctx, s.Store, func() (store.Txn, error) {
		settings, err := object.ReadSettings(ctx, s.Store, store.ReadFromLeader)
		if err != nil || settings.Rehearsal == isRehearsal {
			return store.Txn{}, err
		}
		settings.Rehearsal = isRehearsal
		settings.Updated = time.Now().UTC()
		settings.Created = cmp.Or(settings.Created, settings.Updated)
		put, err := object.Put(object.KeySettings, settings)
		return store.Txn{If: []store.Cond{{Key: put.Key, Rev: settings.Rev}}, Then: []store.Op{put}}, err
	})
	return err
}
