package transfer

import (
	"context"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ContainerLister lists this host's containers.
type ContainerLister interface {
	ContainerList(ctx context.Context, o api.ListOptions) ([]container.Summary, error)
}

// ContainersUsing returns this host's containers that mount any of the named volumes, whether they run or not.
func ContainersUsing(ctx context.Context, lister ContainerLister, names []string) ([]container.Summary, error) {
	filters := api.Filters{"volume": {}}
	for _, name := range names {
		filters["volume"][name] = true
	}
	return lister.ContainerList(ctx, api.ListOptions{All: true, Filters: filters})
}

// IsRunning reports whether a container is running in docker's sense, which includes paused and restarting.
func IsRunning(c container.Summary) bool {
	return c.State == container.StateRunning || c.State == container.StatePaused || c.State == container.StateRestarting
}

// ContainerName returns a container's name without the API's leading slash.
func ContainerName(c container.Summary) string { return strings.TrimPrefix(c.Names[0], "/") }
