package removal

import (
	"context"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file has the calls through which a removal finds and removes what a stack has on each host.

var (
	// callContainers takes a stack's name.
	callContainers = rpc.Call[string, []hostContainer]{Name: "stack/containers", Callers: rpc.Managers, Idempotent: true}
	callVolumes    = rpc.Call[api.VolumeSelection, []hostVolume]{Name: "stack/volumes", Callers: rpc.Managers, Idempotent: true}
	callRemove     = rpc.Call[hostRemoval, struct{}]{Name: "stack/remove", Callers: rpc.Managers, Idempotent: true}
)

// hostContainer is a container of a stack.
type hostContainer struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Service string `json:"service,omitempty"` // the ID, if the container is a replica
	OneOff  bool   `json:"oneOff,omitempty"`
}

// hostVolume is a volume that a selection covers.
type hostVolume struct {
	Name       string `json:"name"`
	WhyItStays string `json:"whyItStays,omitempty"`
}

// hostRemoval asks a host to remove one container, volume or image.
type hostRemoval struct {
	Container string `json:"container,omitempty"`
	Volume    string `json:"volume,omitempty"`
	Image     string `json:"image,omitempty"`
	// WithVolumes also removes the container's anonymous volumes.
	WithVolumes bool `json:"withVolumes,omitempty"`
	// DryRun only reports whether the image exists.
	DryRun bool `json:"dryRun,omitempty"`
	// Confirmed has the stacks whose protection the user has lifted for this removal.
	Confirmed []string `json:"confirmed,omitempty"`
}

// Host is what a removal needs of one host.
type Host struct {
	Volumes interface {
		VolumeList(ctx context.Context, f filters.Set) ([]volume.Volume, error)
		VolumeRemove(ctx context.Context, name string, force bool) error
	}
	Containers interface {
		ContainerList(ctx context.Context, o api.ListOptions) ([]container.Summary, error)
		ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
		ContainerStop(ctx context.Context, ref, signal string, timeout *int) error
	}
	Images interface {
		ImageInspect(ctx context.Context, ref string) (image.InspectResponse, error)
		ImageRemove(ctx context.Context, ref string, force, prune bool) ([]image.DeleteResponse, error)
	}
}

// Handlers returns the handlers through which a manager removes a stack from this host.
func (h Host) Handlers() rpc.Handlers {
	return rpc.Handlers{callContainers.Handle(h.listContainers), callVolumes.Handle(h.listVolumes), callRemove.Handle(h.remove)}
}

func (h Host) listContainers(ctx context.Context, stack string) ([]hostContainer, error) {
	all, err := h.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: api.Filters{"label": {api.LabelStack + "=" + stack: true}}})

	var found []hostContainer
	for _, c := range all {
		found = append(found, hostContainer{
			ID: c.ID, Name: containerName(c), Service: c.Labels[object.LabelService], OneOff: c.Labels[api.LabelComposeOneOff] == "True",
		})
	}
	return found, err
}

func containerName(c container.Summary) string {
	if len(c.Names) == 0 {
		return c.ID
	}
	return c.Names[0][1:] // without the slash
}

func (h Host) listVolumes(ctx context.Context, selection api.VolumeSelection) ([]hostVolume, error) {
	all, err := h.Volumes.VolumeList(ctx, nil)
	return selectVolumes(selection, all), err
}

func selectVolumes(selection api.VolumeSelection, all []volume.Volume) (selected []hostVolume) {
	for _, v := range all {
		if selection.Covers(v) {
			selected = append(selected, hostVolume{Name: v.Name, WhyItStays: selection.WhyItStays(v)})
		}
	}
	return selected
}

func (h Host) remove(ctx context.Context, req hostRemoval) (_ struct{}, err error) {
	ctx = api.WithRequester(ctx, api.Requester{Confirmed: req.Confirmed})
	switch {
	case req.Container != "":
		_ = h.Containers.ContainerStop(ctx, req.Container, "", nil) // the removal reports what is wrong
		const force = true
		err = h.Containers.ContainerRemove(ctx, req.Container, force, req.WithVolumes)
	case req.Volume != "":
		const mayBeMissing = true
		err = h.Volumes.VolumeRemove(ctx, req.Volume, mayBeMissing)
	case req.DryRun:
		_, err = h.Images.ImageInspect(ctx, req.Image)
	default:
		const force, prune = false, true
		_, err = h.Images.ImageRemove(ctx, req.Image, force, prune)
	}
	return struct{}{}, err
}
