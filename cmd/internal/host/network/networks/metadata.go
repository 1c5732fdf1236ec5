package networks

import (
	"context"
	"maps"
	"net/netip"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/runtime/container"
)

// MetadataRules keeps containers from the cloud's metadata service.
type MetadataRules interface {
	SetMetadataAccess(ctx context.Context, endpointID string, access firewall.MetadataAccess) error
	RefusedAtMetadata() (map[netip.Addr]time.Duration, error)
}

// setMetadataAccess tells the firewall what it cannot know of an endpoint: that its container is allowed on a bridge, or that
// an address on a plugin's network is a refused container's. The packets of other drivers do not pass the host's routing.
func (as *Attachments) setMetadataAccess(ctx context.Context, n *catalog.Network, ep *state.Endpoint, containerID string) error {
	isAllowed := as.allowsMetadata(containerID)
	isByPlugin := n.CNI() || as.drivers.plugin(n) != nil
	needsEntry := n.Driver == netdriver.TypeBridge && isAllowed || isByPlugin && !isAllowed
	if !needsEntry {
		return nil
	}

	access := firewall.MetadataAccess{IsAllowed: isAllowed}
	for _, p := range ep.Addresses() {
		access.Sources = append(access.Sources, p.Addr())
	}
	return as.metadata.SetMetadataAccess(ctx, ep.ID, access)
}

// removeMetadataAccess goes on if ctx has ended, or the next container at the endpoint's address would inherit its access.
func (as *Attachments) removeMetadataAccess(ctx context.Context, endpointID string) {
	if err := as.metadata.SetMetadataAccess(context.WithoutCancel(ctx), endpointID, firewall.MetadataAccess{}); err != nil {
		as.log.Error("remove an endpoint's access to the cloud's metadata", "endpoint", endpointID, "err", err)
	}
}

func (as *Attachments) allowsMetadata(containerID string) bool {
	if !as.containers.Exists(containerID) { // such as a step of a build
		return false
	}
	c, err := as.containers.Find(containerID)
	if err != nil {
		return false
	}
	isAllowed, _ := api.AllowsCloudMetadata(c.Spec().Config.Labels) // the API refuses an invalid value
	return isAllowed
}

// RefusedAtMetadata returns the running containers that were refused at a metadata address in the last minutes. hasOthers says
// that there were more: containers that have ended since, or steps of builds.
func (as *Attachments) RefusedAtMetadata() (running []container.Spec, hasOthers bool, err error) {
	ages, err := as.metadata.RefusedAtMetadata()
	if err != nil || len(ages) == 0 {
		return nil, false, err
	}

	unexplained := maps.Clone(ages)
	for _, c := range as.containers.All() {
		status, wasRefused := c.Status(), false
		for _, ep := range status.Endpoints {
			for _, p := range ep.Addresses() {
				// Before the container's start, the address was another's.
				if age, isListed := ages[p.Addr()]; isListed && age <= time.Since(status.StartedAt)+startMargin {
					wasRefused = true
					delete(unexplained, p.Addr())
				}
			}
		}
		if wasRefused && !as.allowsMetadata(c.ID) {
			running = append(running, c.Spec())
		}
	}
	return running, len(unexplained) > 0, nil
}

// startMargin covers a program that connects just before its start is recorded.
const startMargin = 100 * time.Millisecond
