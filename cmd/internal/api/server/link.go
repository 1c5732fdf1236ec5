package server

import (
	"context"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// linkRoutes serve the names of legacy links, such as web/db. Their patterns also match other routes, so they come last.
func (s *server) linkRoutes() []route {
	return []route{
		{"GET", "/containers/{name...}/json", s.containerInspect},
		{"DELETE", "/containers/{name...}", s.linkRemove},
	}
}

// linkRemove needs link=1. Without it docker would remove the link's target.
func (s *server) linkRemove(w http.ResponseWriter, c *call) error {
	if !c.flag("link") {
		return apierror.Invalid("%s is not the name of a container: to remove a link, add --link", input.Clip(c.name))
	}
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error { return s.Container.ContainerUnlink(ctx, c.name) })
}
