package access

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// errUnreadable refuses a value that would stop every reader of its prefix.
var errUnreadable = errors.New("the value cannot be read")

// read decodes a key. It reports false if there is none.
func read[T any](r *authz.Request, key string) (v T, ok bool) {
	b, exists := r.Get(key)
	ok = exists && json.Unmarshal(b, &v) == nil
	return v, ok
}

// WriteReport lets a worker write a T under prefix and its own ID.
func WriteReport[T any](prefix string) authz.WriteFunc {
	return func(r *authz.Request, op store.Op) error {
		if op.Key != prefix+string(r.Caller.ID) {
			return errors.New("a worker reports only on itself")
		}
		if !op.Delete && !authz.Readable(op.Value, new(T)) {
			return errUnreadable
		}
		return nil
	}
}

// WriteStatus lets a worker report on its own tasks. A task may just have been deleted; the leader removes such a status.
func WriteStatus(r *authz.Request, op store.Op) error {
	var st object.Status
	if op.Delete || !authz.Readable(op.Value, &st) {
		return errUnreadable
	}

	self := string(r.Caller.ID)
	t, exists := read[struct{ Node string }](r, object.KeyTask+strings.TrimPrefix(op.Key, object.KeyStatus))
	if st.Node != self || exists && t.Node != self {
		return errors.New("a worker reports only on its own tasks")
	}
	return nil
}

// DeleteGrant lets a worker give up its own grants.
func DeleteGrant(r *authz.Request, op store.Op) error {
	if !op.Delete || !strings.HasPrefix(op.Key, object.GrantsOf(string(r.Caller.ID))) {
		return errors.New("a worker only gives up its own grants")
	}
	return nil
}

// hold is an object.Hold as package move writes it.
type hold struct {
	object.Hold
	To volume.Handover `json:"to"`
	ID string          `json:"id"`
}

func (h *hold) concerns(node string) bool { return h.Node == node || h.To.Node == node }

// WriteHold lets a worker hold its own volumes, and end a move that it is the source or the target of.
func WriteHold(r *authz.Request, op store.Op) error {
	self := string(r.Caller.ID)

	if op.Delete {
		if was, exists := read[hold](r, op.Key); !exists || was.concerns(self) {
			return nil
		}
	} else if now := new(hold); authz.Readable(op.Value, now) && now.Node == self && now.Key() == op.Key {
		return nil
	}
	return errors.New("a worker holds only its own volumes")
}

// WriteBinding lets a worker end or mark a binding to one of its volumes, and complete a move that it takes part in. It never
// creates one, which would draw a replica to it.
func WriteBinding(r *authz.Request, op store.Op) error {
	self, refusal := string(r.Caller.ID), errors.New("a worker changes only the bindings to its own volumes")

	was, exists := read[object.Binding](r, op.Key)
	if op.Delete {
		if !exists || was.Node == self {
			return nil
		}
		return refusal
	}

	var now object.Binding
	if !exists || !authz.Readable(op.Value, &now) || now.Key() != op.Key || now.Replica != was.Replica || now.Chosen != was.Chosen {
		return refusal
	}
	if !now.Created.Equal(was.Created) { // it decides which replica outlasts the others when a service is scaled down
		return refusal
	}
	if was.Node == self && now.Node == self && now.ID == was.ID && now.Host == was.Host {
		return nil
	}

	h, held := read[hold](r, (&object.Hold{Node: was.Node, Volume: was.Volume}).Key())
	if held && h.concerns(self) && now.Node == h.To.Node && now.ID == h.ID && h.ID != "" && (was.ID == "" || was.ID == h.ID) {
		return nil
	}
	return refusal
}
