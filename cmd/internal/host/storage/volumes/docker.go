package volumes

import (
	"context"
	"path/filepath"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/storage/dockerroot"
)

// DockerRemains returns what Docker's own engine has of a compose project on this host.
func (c *Commands) DockerRemains(_ context.Context, project string) (api.Remains, error) {
	return dockerroot.Remains(filepath.Dir(c.storage.dir), project, c.filledAt)
}

// filledAt returns when a volume was created, imported or restored on this host.
func (c *Commands) filledAt(name string) (at time.Time, exists bool) {
	e := c.table.find(name)
	if e == nil {
		return time.Time{}, false
	}
	if r := e.record(); r.Arrived.After(r.Created) {
		return r.Arrived, true
	}
	return e.record().Created, true
}
