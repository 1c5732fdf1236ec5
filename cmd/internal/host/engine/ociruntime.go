package engine

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
)

// runcByType is another of docker's names for runc.
const runcByType = "io.containerd.runc.v2"

// pickOCI sets the default OCI runtime if h names none, and refuses one that is not installed.
// A host without any may still create containers: their start says what to install.
func pickOCI(h *mobycontainer.HostConfig, have []ctrd.OCIRuntime) error {
	if len(have) == 0 {
		return nil
	}
	if h.Runtime == "" {
		h.Runtime = have[0].Name
		return nil
	}

	if names := ociNames(have); !slices.Contains(names, ociName(h.Runtime)) {
		return apierror.Invalid("unknown or invalid runtime name: %s: this host has %s", h.Runtime, strings.Join(names, " and "))
	}
	return nil
}

// OCIRuntimes reports which of the installed OCI runtimes, such as runc and crun, the containers use.
type OCIRuntimes struct {
	defaults   func() container.Defaults
	containers *inventory.Inventory
	runtime    Runtime
}

func newOCIRuntimes(cfg Config) *OCIRuntimes {
	return &OCIRuntimes{
		defaults:   cfg.Defaults,
		containers: cfg.Containers,
		runtime:    cfg.Runtime,
	}
}

// DefaultRuntime returns the OCI runtime of containers that name none, or the zero value if none is installed.
func (rt *OCIRuntimes) DefaultRuntime(have []ctrd.OCIRuntime) ctrd.OCIRuntime {
	if i := slices.Index(ociNames(have), ociName(rt.defaults().Runtime)); i >= 0 {
		return have[i]
	}
	if len(have) == 0 {
		return ctrd.OCIRuntime{}
	}
	return have[0]
}

// startOCI returns the OCI runtime for a start. The container's own may be gone: system upgrades replace runc by crun.
func startOCI(made string, have []ctrd.OCIRuntime) (name, warning string) {
	name = ociName(made)
	if name == "" && len(have) > 0 {
		return have[0].Name, ""
	}
	if len(have) == 0 || slices.Contains(ociNames(have), name) {
		return name, ""
	}
	return have[0].Name, fmt.Sprintf("%s, which the container was made with, is no longer installed: %s runs it", name, have[0].Name)
}

func ociName(asked string) string {
	if asked == runcByType {
		return "runc"
	}
	return asked
}

func ociNames(have []ctrd.OCIRuntime) []string {
	names := make([]string, len(have))
	for i, o := range have {
		names[i] = o.Name
	}
	return names
}

// RuntimesInUse returns the default OCI runtime, and any other that a container has or would start with.
func (rt *OCIRuntimes) RuntimesInUse(ctx context.Context) []ctrd.OCIRuntime {
	have := rt.runtime.OCIRuntimes(ctx)
	if len(have) < 2 {
		return have
	}

	used := map[string]bool{rt.DefaultRuntime(have).Name: true}
	for _, c := range rt.containers.All() {
		used[cmp.Or(ociName(c.Spec().HostConfig.Runtime), have[0].Name)] = true
	}
	return slices.DeleteFunc(have, func(o ctrd.OCIRuntime) bool { return !used[o.Name] })
}
