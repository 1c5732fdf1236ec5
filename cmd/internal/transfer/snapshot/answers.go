package snapshot

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// A host that answers may be a compromised worker. The IDs and names in its answers end up in the user's tables, questions
// and suggested commands, so they are checked on arrival.

// listStorage asks a host for its volumes, and for its snapshots of the named volume.
func (c *Coordinator) listStorage(ctx context.Context, host object.Node, name string) (object.Storage, error) {
	storage, err := callHost(ctx, c, callList, host, name)
	if err == nil && !isPrintable(storage) {
		return object.Storage{}, errInvalidAnswer(host)
	}
	return storage, err
}

func errInvalidAnswer(host object.Node) error {
	return apierror.Unavailable("%s has answered with invalid names or control characters", host.Name())
}

// isPrintable holds an answer to the rule for the reports that workers store, and its IDs and names to their syntax.
func isPrintable(storage object.Storage) bool {
	for _, snap := range storage.Snapshots {
		names := slices.Concat(snap.With, snap.Nested, []string{snap.Volume, snap.NeedsReflinks})
		if snap.ID != untrusted.Word(snap.ID) || slices.ContainsFunc(names, isInvalidName) {
			return false
		}
	}

	if slices.ContainsFunc(storage.Instances, func(inst volume.Instance) bool { return inst.MovedTo != "" && isInvalidName(inst.Name) }) {
		return false
	}

	encoded, err := json.Marshal(storage)
	return err == nil && authz.CheckText(encoded) == nil
}

// hasValidNames checks the volumes' names in an order's result.
func (m message) hasValidNames() bool {
	names := []string{m.NeedsReflinks}
	for _, vol := range m.Volumes {
		names = append(names, vol.Name)
	}
	for name := range m.LostReflinks {
		names = append(names, name)
	}
	return !slices.ContainsFunc(names, isInvalidName)
}

func isInvalidName(name string) bool { return name != "" && volume.CheckName(name) != nil }
