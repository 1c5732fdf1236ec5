// Package cdi gives containers the GPUs and other devices that vendors describe in files of the Container Device Interface.
//
// The files are read at each use. Nothing watches them, so an idle daemon pays nothing.
package cdi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"
	"tags.cncf.io/container-device-interface/pkg/cdi"

	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/wait"
)

// Registry finds this host's devices. The zero value has none.
type Registry struct {
	dirs []string
	used wait.Wakeup // tells Follow to read the files
}

// New returns a Registry for the files in dirs. A device in a later directory overrides one of the same name.
func New(dirs []string) Registry {
	// listValidator rejects files with empty list entries, on which the library would panic.
	cdi.SetSpecValidator(listValidator{}) // the library has one validator for the whole process
	return Registry{dirs: dirs, used: wait.NewWakeup()}
}

// Dirs returns the directories of the files.
func (r Registry) Dirs() []string { return append([]string{}, r.dirs...) }

// Refresh makes Follow read the files. It does not wait.
func (r Registry) Refresh() { r.used.Send() }

// List returns the sorted names of the devices, and an error text for each file that was skipped.
func (r Registry) List() (names, problems []string) {
	defer r.Refresh()
	found := r.read()
	return found.names, found.problems
}

// longestPause is the last of Follow's pauses, which begin at a second and double.
const longestPause = 256 * time.Second

// Follow calls announce with the devices' names, at first and whenever it finds them changed, until ctx ends.
//
// It reads the files after each use of the Registry. It also polls them for some minutes after its start and after a
// change, because NVIDIA's file is written at each boot and each upgrade of the driver, which may be before or after
// this daemon starts.
func (r Registry) Follow(ctx context.Context, announce func(names []string)) {
	announced := r.read().names
	announce(announced)

	pause := time.Second
	for {
		var due <-chan time.Time
		if pause <= longestPause {
			due = time.After(pause)
		}
		select {
		case <-due:
			pause *= 2
		case <-r.used:
		case <-ctx.Done():
			return
		}

		if names := r.read().names; !slices.Equal(names, announced) {
			announced = names
			announce(names)
			pause = time.Second
		}
	}
}

// Inject adds the requested devices to a container's specification: their nodes, mounts, hooks, variables and groups.
// It returns the variables and groups, which execs and health checks need too.
func (r Registry) Inject(spec *specs.Spec, requests []mobycontainer.DeviceRequest) (container.DeviceAccess, error) {
	if len(requests) == 0 {
		return container.DeviceAccess{}, nil
	}
	defer r.Refresh()

	found := r.read()
	names, unmet := container.SelectDevices(requests, found.names)
	if len(unmet) > 0 {
		return container.DeviceAccess{}, found.missingError(unmet)
	}
	if len(names) == 0 { // --gpus 0
		return container.DeviceAccess{}, nil
	}

	// An empty specification shows what the devices add.
	added := &specs.Spec{Process: &specs.Process{}}
	for _, name := range names {
		_, err := found.cache.InjectDevices(added, name)
		if err := cmp.Or(err, checkMounts(added.Mounts)); err != nil {
			return container.DeviceAccess{}, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(
				"CDI device injection failed: %s: %v: check that its driver is loaded, and generate %s again",
				name, err, found.cache.GetDevice(name).GetSpec().GetPath()))
		}
	}

	if _, err := found.cache.InjectDevices(spec, names...); err != nil {
		return container.DeviceAccess{}, fmt.Errorf("CDI device injection failed: %w", err)
	}
	return container.DeviceAccess{Env: added.Process.Env, Groups: added.Process.User.AdditionalGids}, nil
}

// checkMounts fails if a bind's source is missing. CDI files name libraries by version, so a driver upgrade causes
// this.
func checkMounts(mounts []specs.Mount) error {
	for _, m := range mounts {
		isBind := m.Type == "bind" || slices.Contains(m.Options, "bind") || slices.Contains(m.Options, "rbind")
		if _, err := os.Stat(m.Source); isBind && errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s does not exist", m.Source)
		}
	}
	return nil
}

// inventory is the content of the files at one moment.
type inventory struct {
	cache    *cdi.Cache // may be nil if there are no names
	names    []string
	problems []string
}

func (r Registry) read() inventory {
	if len(r.dirs) == 0 { // the library would take its default directories
		return inventory{}
	}

	cache, err := cdi.NewCache(cdi.WithAutoRefresh(false), cdi.WithSpecDirs(r.dirs...))
	if err != nil {
		return inventory{problems: []string{err.Error()}}
	}

	found := inventory{cache: cache, names: cache.ListDevices()}
	for path, errs := range cache.GetErrors() {
		oneLine := strings.Join(strings.Fields(errs[0].Error()), " ")
		found.problems = append(found.problems, path+": "+oneLine)
	}
	slices.Sort(found.problems)
	return found
}

// missingError explains why requests cannot be served.
func (found inventory) missingError(unmet []mobycontainer.DeviceRequest) error {
	has := "no CDI devices"
	if len(found.names) > 0 {
		has = "only " + strings.Join(found.names, ", ")
	}

	advice := container.DeviceAdvice(unmet[0])
	switch {
	case len(found.problems) > 0:
		advice = "correct its CDI files: " + strings.Join(found.problems, "; ")
	case len(found.names) > 0:
		advice = "choose among those, or " + advice
	}
	return errdefs.ErrInvalidArgument.WithMessage(
		fmt.Sprintf("the container needs %s, and this host has %s: %s", container.DescribeDevices(unmet), has, advice))
}
