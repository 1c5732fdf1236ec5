package composefile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"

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

// chooseFirstState returns the state for a path that has none. If that is api.MountCopy, it has mounted the path.
func (tr *mountTranslator) chooseFirstState(source fileTree, v types.ServiceVolumeConfig) api.MountState {
	f := tr.folder
	if tr.site.KeepsBinds && tr.site.Folder != "" {
		return api.MountHost
	}

	if f.staysLive(source, v.Source) {
		return api.MountHost
	}

	why := tr.tryTravel(source, v)
	if why == "" {
		return api.MountCopy
	}

	f.stay[why] = cmp.Or(f.stay[why], &use{})
	f.stay[why].add(tr.given.Name, f.written(source.root))
	if tr.site.Folder != "" {
		return api.MountHost
	}
	return api.MountSync
}

// staysLive reports whether a read-only path without a state is the home's own, although a deploy could send it.
func (f *folder) staysLive(source fileTree, written string) bool {
	info, err := os.Stat(source.root)
	if err != nil || slices.Contains(f.live, source.root) {
		return false
	}
	if running := f.runningState(written); running != "" && info.IsDir() {
		return running == api.MountHost
	}
	if !f.isHomes() || f.isReadElsewhere(source.root) {
		return false
	}

	// A directory may get new files at any time, as a music library does. A single file is a configuration, whose edit should update
	// the service.
	wantsCopy := func(s types.ServiceConfig) bool {
		return hasSpreadReplicas(s) && !namesHost(s) || hasFreeReplicas(s) && !f.t.hasOneHost()
	}
	if info.IsDir() && !slices.ContainsFunc(f.readers(source.root), wantsCopy) {
		return true
	}

	// A large path may be a library of any size, which would fill the disk as an upload.
	_, err = readContent(source, api.MaxConfig)
	_, isTooLarge := errors.AsType[tooLargeError](err)
	return isTooLarge
}

// runningState returns how the running services have a read-only directory for which the stack has stored no state, or "".
// Version 0.4.0 forgot the states of the services that a deploy left out. No migration can supply them: a config's name does not give back
// its path, so it takes the compose file.
func (f *folder) runningState(source string) api.MountState {
	if _, isStored := f.stored[f.written(f.local(source))]; isStored {
		return ""
	}

	withoutHash := func(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }
	config := withoutHash(f.t.spec(f.copyName(source), content{}).Name)
	for _, deployed := range f.t.app.deployed {
		container := deployed.TaskTemplate.ContainerSpec
		for _, m := range container.Mounts {
			if m.Type == mount.TypeBind && m.ReadOnly && m.Source == escape(path.Join(f.t.site.Folder, source)) {
				return api.MountHost
			}
		}
		for _, ref := range container.Configs {
			if withoutHash(ref.ConfigName) == config {
				return api.MountCopy
			}
		}
	}
	return ""
}
