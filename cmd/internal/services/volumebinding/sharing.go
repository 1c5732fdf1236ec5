package volumebinding

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// SharingAdvice names the services from outside a service's stack that write to its storage. Whether they may run side by side is
// decided by their host.
func (tb *Table) SharingAdvice(s *object.Service) (out []string) {
	for _, m := range Writable(Example(s, 1)) {
		var names []string
		for _, other := range tb.given.Services {
			shares := slices.ContainsFunc(Writable(Example(other, 1)), func(o mount.Mount) bool { return sameStorage(m, o) })
			if shares && !isSharingDeclared(s, other) && tb.mayShareHost(s, other) {
				names = append(names, other.Spec.Name)
			}
		}

		if len(names) > 0 {
			slices.Sort(names)
			out = append(out, fmt.Sprintf("service %s shares %s with %s, which can write there too.",
				s.Spec.Name, volume.Describe(m.Source), strings.Join(names, ", ")))
		}
	}
	return out
}

func isSharingDeclared(a, b *object.Service) bool {
	consents := func(s *object.Service) bool {
		consents, _ := strconv.ParseBool(s.Spec.TaskTemplate.ContainerSpec.Labels[api.LabelSharedData])
		return consents
	}
	stack := a.Spec.Labels[api.LabelStack]
	sameStack := stack != "" && stack == b.Spec.Labels[api.LabelStack]
	return a.ID == b.ID || sameStack || consents(a) || consents(b)
}

func (tb *Table) mayShareHost(a, b *object.Service) bool {
	return slices.ContainsFunc(tb.given.Nodes, func(n object.Node) bool {
		return meets(a.Spec.TaskTemplate, n) && meets(b.Spec.TaskTemplate, n)
	})
}

// sameStorage reports whether two mounts name the same storage, or one a part of the other's.
func sameStorage(a, b mount.Mount) bool {
	first, second := storagePath(a)+"/", storagePath(b)+"/"
	isData := !container.ShowsHost(a.Source) && !container.ShowsHost(b.Source)
	return isData && !templated(a) && (strings.HasPrefix(first, second) || strings.HasPrefix(second, first))
}

// storagePath returns a mount's path on the host, or else the path below its volume's name.
func storagePath(m mount.Mount) string {
	source := m.Source
	if device := options(m)["device"]; path.IsAbs(device) {
		source = device
	}
	if m.VolumeOptions == nil {
		return path.Clean(source)
	}
	return path.Join(source, m.VolumeOptions.Subpath)
}
