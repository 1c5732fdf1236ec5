package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/oci"
)

// Creator validates requests for new containers, and creates the containers.
type Creator struct {
	nodeName   string
	host       oci.Host
	defaultLog mobycontainer.LogConfig
	defaults   func() container.Defaults
	events     *eventlog.Feed
	state      *state.DB
	containers *inventory.Inventory
	volumes    *volumes.Volumes
	catalog    *catalog.Catalog
	leases     *leases.Leases
	ports      *ports.Ports
	names      *discovery.Names
	runtime    Runtime
	files      Files
	images     Images

	mounter *mounter
}

func newCreator(cfg Config, mounter *mounter) *Creator {
	return &Creator{
		nodeName:   cfg.NodeName,
		host:       cfg.Host,
		defaultLog: cfg.DefaultLog,
		defaults:   cfg.Defaults,
		events:     cfg.Events,
		state:      cfg.State,
		containers: cfg.Containers,
		volumes:    cfg.Volumes,
		catalog:    cfg.Catalog,
		leases:     cfg.Leases,
		ports:      cfg.Ports,
		names:      cfg.Names,
		runtime:    cfg.Runtime,
		files:      cfg.Files,
		images:     cfg.Images,
		mounter:    mounter,
	}
}

// ContainerCreate creates a container without starting it. req.Config must not be nil.
func (cr *Creator) ContainerCreate(
	ctx context.Context, name string, o api.CreateOptions, req mobycontainer.CreateRequest,
) (resp mobycontainer.CreateResponse, err error) {
	img, err := cr.images.Image(ctx, req.Config.Image)
	if err != nil {
		return resp, err
	}

	if err := image.CheckPlatform(img, req.Config.Image, o.Platform); err != nil {
		return resp, err
	}

	spec, warnings, err := cr.newSpec(name, o, req, img)
	if err != nil {
		return resp, err
	}

	if err := pickOCI(spec.HostConfig, cr.runtime.OCIRuntimes(ctx)); err != nil {
		return resp, err
	}
	if err := cr.catalog.PinAll(ctx, spec); err != nil {
		return resp, err
	}
	if o.FlatReadOnly {
		container.FlattenReadOnly(spec.Mounts)
	}

	c, err := cr.containers.Add(spec)
	if err != nil {
		return resp, err
	}
	defer c.Op.Unlock()
	c.Pristine.Store(true)

	if err := cr.create(ctx, c, spec); err != nil {
		return resp, err
	}

	publishEvent(cr.events, c, events.ActionCreate)
	warnings = append(warnings, oci.Warnings(spec.HostConfig)...)
	warnings = append(warnings, cr.ports.DescribePrivate(spec)...)
	if odd := image.ForeignPlatform(img); odd != "" && o.Platform == "" {
		warnings = append(warnings, odd)
	}
	return mobycontainer.CreateResponse{ID: c.ID, Warnings: warnings}, nil
}

// create gives a new container its volumes, addresses, directory, snapshot and record, or removes it again. c.Op must be held.
func (cr *Creator) create(ctx context.Context, c *inventory.Container, spec *container.Spec) (err error) {
	var u undo.Steps
	u.Add(func(context.Context) {
		cr.containers.Remove(c)
		c.MarkRemoved()
	})
	defer func() {
		if err != nil {
			u.Run(ctx)
		}
	}()

	if err := cr.volumes.Lifecycle.Take(spec, &u); err != nil {
		return err
	}

	for _, key := range spec.NetworkOrder {
		if err := cr.leases.Request(ctx, spec, key, &u); err != nil {
			return err
		}
	}

	if err := failpoint.Step("create-claim"); err != nil {
		return err
	}

	u.Add(func(context.Context) { _ = os.RemoveAll(cr.containers.Dir(c.ID)) })
	if err := os.MkdirAll(cr.containers.Dir(c.ID), 0o710); err != nil {
		return fmt.Errorf("make container's directory: %w", err)
	}

	labels := map[string]string{"minictl/name": spec.Name}
	u.Add(func(ctx context.Context) { _ = cr.runtime.Remove(ctx, c.ID) })
	err = errors.Join(failpoint.Step("create-snapshot"), cr.runtime.Create(ctx, c.ID, spec.ImageID, labels))
	if err != nil {
		return err
	}
	if err := errors.Join(failpoint.Step("create-volumes"), cr.volumes.Mounter.Fill(ctx, spec)); err != nil {
		return err
	}

	u.Add(func(context.Context) { _ = cr.state.Delete(state.Containers, c.ID) })
	err = errors.Join(cr.state.Add(state.Containers, c.ID, c.Record()), failpoint.Step("create-state"))
	if err != nil {
		return fmt.Errorf("keep container: %w", err)
	}
	return nil
}

// newSpec turns a request into the stored spec. The warnings are about limits that this kernel lacks.
func (cr *Creator) newSpec(
	name string, o api.CreateOptions, req mobycontainer.CreateRequest, img image.Image,
) (*container.Spec, []string, error) {
	c, h := req.Config, req.HostConfig
	if h == nil {
		h = &mobycontainer.HostConfig{}
	}

	if h.CgroupnsMode == "" && !cr.host.CgroupV2 && (h.Privileged || o.HostCgroupns) {
		h.CgroupnsMode = mobycontainer.CgroupnsModeHost // whatever the daemon's default: such containers expect to see the host's cgroups
	}

	warnings, err := cr.completeConfig(c, h, img)
	if err != nil {
		return nil, nil, err
	}

	s := &container.Spec{
		ID: state.NewID(), Name: strings.TrimPrefix(name, "/"), Created: time.Now().UTC(), Image: c.Image, ImageID: img.ID,
		Platform: "linux", Config: c, HostConfig: h,
	}
	c.Image = cmp.Or(o.ShownImage, c.Image)
	endpoints.InferMode(h, req.NetworkingConfig)
	if err := cr.resolveNamespaces(s); err != nil {
		return nil, nil, err
	}
	if err := cr.names.ResolveLinks(s); err != nil {
		return nil, nil, err
	}

	container.FillResources(&h.Resources)
	oci.Fill(h, cr.host)
	if _, err := container.NewLog(s); err != nil {
		return nil, nil, err
	}
	if _, err := ports.Requests(s); err != nil {
		return nil, nil, err
	}

	if err := cr.mounter.resolveMounts(s); err != nil {
		return nil, nil, err
	}
	return s, warnings, endpoints.SetNetworks(s, req.NetworkingConfig, o.NetworkOrder)
}

// completeConfig merges the image's and the daemon's defaults into a request, and validates the result.
func (cr *Creator) completeConfig(
	c *mobycontainer.Config, h *mobycontainer.HostConfig, img image.Image,
) ([]string, error) {
	if err := cmp.Or(container.ValidateShared(c, h), container.ValidateEnv(c.Env)); err != nil { // before the image's settings are merged in
		return nil, err
	}

	if path.IsAbs(c.WorkingDir) {
		c.WorkingDir = path.Clean(c.WorkingDir)
	}

	defaults := img.Config.Config
	defaults.Labels = withoutTaskLabels(defaults.Labels) // docker's commit keeps them
	delete(defaults.Labels, api.LabelCloudMetadata)      // only the user may allow that
	delete(defaults.Labels, api.LabelStack)              // the container would share that stack's limits
	container.Merge(c, defaults)
	if _, err := api.AllowsCloudMetadata(c.Labels); err != nil {
		return nil, apierror.Invalid("%v", err)
	}
	container.MergeHealth(c, img.Docker.Healthcheck)
	if c.Shell == nil {
		c.Shell = img.Docker.Shell
	}

	container.ReplaceNVIDIARuntime(c, h)
	container.DefaultLog(&h.LogConfig, cr.defaultLog)
	cr.defaults().Fill(c, h)
	if err := container.Validate(c, h); err != nil {
		return nil, err
	}
	if err := checkCPUs(&h.Resources); err != nil {
		return nil, err
	}

	if err := errors.Join(oci.ValidateDevices(h), oci.ValidateHost(h, cr.host)); err != nil {
		return nil, err
	}
	warnings := oci.DropMissing(&h.Resources, cr.host)

	if len(c.Entrypoint)+len(c.Cmd) == 0 {
		return nil, apierror.Invalid("no command specified")
	}
	return warnings, nil
}

// resolveNamespaces checks the containers whose namespaces s joins, and sets its hostname and network mode accordingly.
func (cr *Creator) resolveNamespaces(s *container.Spec) error {
	c, h := s.Config, s.HostConfig
	if h.NetworkMode.IsContainer() {
		owner, err := cr.containers.NetworkOwner(s)
		if err != nil {
			return apierror.Invalid("%v", err) // a 404 would make clients pull the image
		}
		c.Hostname, c.Domainname = owner.Config.Hostname, owner.Config.Domainname
	}

	for _, ref := range []string{h.PidMode.Container(), h.IpcMode.Container()} {
		if ref == "" {
			continue
		}
		if _, err := cr.containers.Find(ref); err != nil {
			return apierror.Invalid("%v", err) // as above
		}
	}

	if c.Hostname == "" {
		c.Hostname = s.Short()
		if h.NetworkMode.IsHost() || h.UTSMode.IsHost() {
			c.Hostname = cr.nodeName
		}
	}
	if c.NetworkDisabled {
		h.NetworkMode = network.NetworkNone
	}

	if h.NetworkMode == "" || h.NetworkMode == "default" {
		h.NetworkMode = network.NetworkBridge
	}
	return nil
}

// ContainerRename renames a container. If it is running, the new name resolves on every host on return.
func (e *Editor) ContainerRename(ctx context.Context, ref, name string) error {
	c, err := e.containers.Find(ref)
	if err != nil {
		return err
	}

	name = strings.TrimPrefix(name, "/")
	if err := inventory.CheckName(name); err != nil {
		return err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	old := c.Spec().Name
	switch {
	case c.Removed():
		return apierror.NoSuchContainer(ref)
	case name == old:
		return apierror.Invalid("Renaming a container with the same name as its current name")
	}

	if err := e.containers.Rename(c, name); err != nil {
		return err
	}
	e.endpoints.Renamed(ctx, c, old)
	publishEvent(e.events, c, events.ActionRename, "oldName", "/"+old)
	return nil
}
