package engine

import (
	"context"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// ContainerUnlink removes the legacy link with a name such as web/db. Both containers stay.
func (e *Editor) ContainerUnlink(_ context.Context, name string) error {
	if _, err := e.containers.Find(name); err != nil {
		return err
	}

	owner, alias, ok := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	if !ok {
		return apierror.Conflict("Conflict, cannot remove the default link name of the container: name a link, as in %s/ALIAS", owner)
	}

	c, err := e.containers.Find(owner)
	if err != nil {
		return err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	if c.Removed() {
		return apierror.NoSuchContainer(name)
	}
	return e.names.Unlink(c, alias)
}
