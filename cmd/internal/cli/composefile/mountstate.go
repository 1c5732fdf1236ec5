package composefile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// In the methods of folder, f.local makes a mount's source an absolute path on this client, and f.written turns that
// back into the compose file's form, such as ./uploads. f.live lists the paths that some service can write to, or that
// overlap those. Such paths share a volume if they are nested, and f.top returns the path at that volume's root.

const keyMount = "x-mount"

// Mount is a relative mount with its state.
type Mount struct {
	Path  string
	State api.MountState
	IsNew bool // the stack has stored another state, or none
}

// String describes the mount for the plan that a deploy prints.
func (m Mount) String() string {
	meaning := map[api.MountState]string{
		api.MountCopy: "is sent with each deploy",
		api.MountSync: "is a volume that gets your edits until a container writes to it",
		api.MountData: "is a volume that is filled once",
		api.MountHost: "is in the project's folder on the server",
	}
	return fmt.Sprintf("%s %s (%s: %s)", m.Path, meaning[m.State], keyMount, m.State)
}

// readGivenStates reads the keys x-mount. Writable paths that lie within each other share their storage, and so their state.
func (f *folder) readGivenStates() {
	for name, s := range sorted(f.t.model.AllServices()) {
		for _, v := range s.Volumes {
			text, isGiven := v.Extensions[keyMount]
			if !isGiven {
				continue
			}
			if err := f.giveState(v, api.MountState(fmt.Sprint(text))); err != nil {
				f.t.problems.refuse([]string{"services", name, "volumes"}, "%s of %s: %v", keyMount, v.Target, err)
			}
		}
	}
}

// giveState validates a mount's x-mount value, and records it in f.given.
func (f *folder) giveState(v types.ServiceVolumeConfig, state api.MountState) error {
	top := f.top(f.local(v.Source))
	switch {
	case !slices.Contains([]api.MountState{api.MountCopy, api.MountSync, api.MountData, api.MountHost}, state):
		return fmt.Errorf("%q is unknown: choose copy, sync, data or host", state)
	case v.Type != types.VolumeTypeBind || absolute(v.Source):
		return errors.New("it is only for a path of the project, such as ./uploads")
	case state == api.MountCopy && slices.Contains(f.live, f.local(v.Source)):
		return errors.New("a copy cannot be written to: make every mount of the path read-only, or choose sync")
	case state == api.MountHost && f.t.site.Folder == "":
		return errors.New("the project's folder is on no server: choose data, or mount an absolute path")
	case f.given[top] != "" && f.given[top] != state:
		return fmt.Errorf("another mount of %s has %s: keep one", f.written(top), f.given[top])
	}
	f.given[top] = state
	return nil
}

// knownState returns a path's state from x-mount, or else the state that the stack has stored if it still fits, or "".
func (f *folder) knownState(local string) api.MountState {
	stored := f.stored[f.written(f.top(local))]
	isReadOnly := !slices.Contains(f.live, local)
	lacksHostFolder := stored.State == api.MountHost && f.t.site.Folder == ""
	if stored.ReadOnly != isReadOnly || lacksHostFolder {
		stored.State = ""
	}
	return cmp.Or(f.given[f.top(local)], stored.State)
}

// record notes a path's state, for the printed plan and for the stack to store. The next deploy gets it in f.stored.
func (f *folder) record(local string, state api.MountState) {
	name := f.written(f.top(local))
	recorded := api.RelativeMount{State: state, ReadOnly: !slices.Contains(f.live, local)}
	f.t.app.RelativeMounts[name] = recorded
	f.t.app.Mounts = appendNew(f.t.app.Mounts, Mount{Path: name, State: state, IsNew: f.stored[name] != recorded})
}
