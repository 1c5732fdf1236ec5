package authz

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// ManagerNetwork lets a network be created and removed. Only its labels and hubs can change.
func ManagerNetwork(r *Request, op store.Op) error {
	old, exists := r.Get(op.Key)
	if exists && !op.Delete && (bytes.Equal(old, op.Value) || !sameExcept(old, op.Value, "labels", "hubs")) {
		return errors.New("a network stays as it was made")
	}
	return nil
}

// WorkerSettles lets a worker strike itself from the hosts that have yet to reclaim their addresses after a takeover.
func WorkerSettles(r *Request, op store.Op) error {
	old, _ := r.Get(op.Key)

	var was, now struct{ Settling []node.ID }
	if !op.Delete && sameExcept(old, op.Value, "settling") && json.Unmarshal(old, &was) == nil && json.Unmarshal(op.Value, &now) == nil &&
		slices.Equal(now.Settling, slices.DeleteFunc(was.Settling, func(id node.ID) bool { return id == r.Caller.ID })) {
		return nil
	}
	return errors.New("a worker only reports that it has settled")
}
