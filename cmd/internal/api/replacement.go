package api

import "github.com/moby/moby/api/types/swarm"

// ReplaceRequest is the body of POST /secrets/{id}/replacement and /configs/{id}/replacement, which are minictl extensions.
type ReplaceRequest struct {
	Data []byte
}

// Replacement is the response of those routes, also to a GET: how far the latest change of the content has come.
type Replacement struct {
	// ID is that of the secret or config with the new content. It is empty if there was nothing to change.
	ID string
	// State is updating, completed, rollback_started, rollback_completed, or rollback_paused if going back has failed too. It is paused
	// if the new content stays, but a service cannot finish its update for another reason.
	State swarm.UpdateState

	Services []string `json:",omitempty"` // the names of the services that use the secret or config
	Pending  []string `json:",omitempty"` // the services whose update has not ended
	// Kept names the services that the rollback has left with the new content, because they were still starting on their data.
	Kept []string `json:",omitempty"`

	Error     string `json:",omitempty"`
	UndoError string `json:",omitempty"`

	Warnings []string `json:",omitempty"` // only in the response that starts the replacement
}

// Ended reports whether the cluster has stopped working on the replacement.
func (r Replacement) Ended() bool {
	return r.State != swarm.UpdateStateUpdating && r.State != swarm.UpdateStateRollbackStarted
}
