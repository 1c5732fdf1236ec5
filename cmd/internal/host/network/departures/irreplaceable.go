package departures

import (
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// isIrreplaceable reports whether a service has one replica, whose data ties it to its host, and is no member of a replicated
// database. all holds the services on its network.
func isIrreplaceable(s *object.Service, all []*object.Service) bool {
	replicated := s.Spec.Mode.Replicated
	if replicated == nil || s.Stopped || volumebinding.HasDisposableData(&s.Spec) {
		return false
	}

	hasOneReplica := replicated.Replicas == nil || *replicated.Replicas == 1
	task := volumebinding.Example(s, 1)
	hasLocalData := len(volumebinding.Local(task, object.Node{})) > 0 || len(volumebinding.Directories(task, object.Node{})) > 0
	return hasOneReplica && hasLocalData && len(volumebinding.OtherMembers(s, all)) == 0
}

// irreplaceableOn returns a function that applies isIrreplaceable to the services on a network, by their IDs.
func (w *Watcher) irreplaceableOn(networkID string) func(serviceID string) bool {
	return func(serviceID string) bool {
		s := w.cfg.Directory.Record(serviceID)
		if s == nil {
			return false
		}

		var all []*object.Service
		for _, entry := range w.cfg.Directory.On(networkID) {
			if other := w.cfg.Directory.Record(entry.ID); other != nil {
				all = append(all, other)
			}
		}
		return isIrreplaceable(s, all)
	}
}
