package object

import "github.com/moby/moby/api/types/swarm"

// RollbackTarget is what `service rollback` leads to: a service's Previous spec, with the fields that go with that.
type RollbackTarget struct {
	Spec     *swarm.ServiceSpec `json:"spec,omitempty"` // nil if there is no rollback
	Inferred []swarm.Platform   `json:"inferred,omitzero"`
	Auth     string             `json:"auth,omitempty"`
}

// RollbackTarget returns what a rollback of the service leads to.
func (s *Service) RollbackTarget() RollbackTarget {
	return RollbackTarget{Spec: s.Previous, Inferred: s.PreviousInferred, Auth: s.PreviousAuth}
}

// SetRollbackTarget is the reverse of RollbackTarget. The earlier endpoint is dropped: other services may have its addresses by now.
func (s *Service) SetRollbackTarget(target RollbackTarget) {
	s.Previous, s.PreviousEndpoint = target.Spec, nil
	s.PreviousInferred, s.PreviousAuth = target.Inferred, target.Auth
}
