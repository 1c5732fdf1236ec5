package server

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// containerRoutes cover a container's life cycle and streams.
func (s *server) containerRoutes() []route {
	return []route{
		{"GET", "/containers/json", s.containerList},
		{"POST", "/containers/create", s.containerCreate},
		{"GET", "/containers/{id}/json", s.containerInspect},
		{"POST", "/containers/{id}/start", s.containerStart},
		{"POST", "/containers/{id}/stop", s.containerStop},
		{"POST", "/containers/{id}/restart", s.containerRestart},
		{"POST", "/containers/{id}/kill", s.containerKill},
		{"POST", "/containers/{id}/rename", s.containerRename},
		{"POST", "/containers/{id}/resize", s.containerResize},
		{"POST", "/containers/{id}/pause", s.containerPause},
		{"POST", "/containers/{id}/unpause", s.containerUnpause},
		{"POST", "/containers/{id}/update", s.containerUpdate},
		{"GET", "/containers/{id}/top", s.containerTop},
		{"GET", "/containers/{id}/stats", s.containerStats},
		{"DELETE", "/containers/{id}", s.containerRemove},
		{"POST", "/containers/{id}/wait", s.containerWait},
		{"POST", "/containers/{id}/attach", s.containerAttach},
		{"GET", "/containers/{id}/attach/ws", s.containerAttachWS},
		{"GET", "/containers/{id}/logs", s.containerLogs},
	}
}

// containerList ignores the obsolete before and since parameters, which docker replaced with filters.
func (s *server) containerList(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}

	limit, err := c.number("limit")
	if err != nil {
		return err
	}

	opts := api.ListOptions{All: c.flag("all"), Size: c.flag("size"), Filters: f}
	if limit != nil && *limit > 0 {
		opts.Limit = *limit
	}

	list, err := s.Container.ContainerList(c.Context(), opts)
	if err != nil {
		return err
	}

	if !c.since(46) {
		for i := range list {
			list[i].HostConfig.Annotations = nil
		}
	}
	return writeJSON(w, http.StatusOK, orEmpty(list))
}

// networkOrder parses NetworkOrderHeader, skipping malformed names.
func networkOrder(h http.Header) (names []string) {
	for text := range strings.SplitSeq(h.Get(api.NetworkOrderHeader), ",") {
		if name, err := url.QueryUnescape(text); err == nil && name != "" {
			names = append(names, name)
		}
	}
	return names
}

// containerCreate must answer 404 only for a missing image, because docker run responds to any 404 with a pull.
func (s *server) containerCreate(w http.ResponseWriter, c *call) error {
	name := c.text("name")
	if c.query.Has("name") && name != "" {
		if err := input.CheckContainerName(name); err != nil {
			return err
		}
	}

	if err := c.checkJSON(); err != nil {
		return err
	}
	if c.ContentLength == 0 {
		return apierror.Invalid("invalid JSON: got EOF while reading request body")
	}

	var body compat.CreateBody
	if err := c.body(w, &body); err != nil {
		return err
	}

	req, err := body.Request()
	if err != nil {
		return err
	}

	o := api.CreateOptions{
		Platform: c.text("platform"), NetworkOrder: networkOrder(c.Header), FlatReadOnly: !c.since(44), HostCgroupns: !c.since(41),
	}
	if err := c.version.DowngradeContainer(req); err != nil {
		return err
	}

	ctx, cancel := c.detached()
	defer cancel()

	res, err := s.Container.ContainerCreate(ctx, name, o, req)
	if err != nil {
		return err
	}

	res.Warnings = orEmpty(append(res.Warnings, body.Warnings()...))
	return writeJSON(w, http.StatusCreated, res)
}

// containerInspect adds the legacy fields that moby's types have dropped.
func (s *server) containerInspect(w http.ResponseWriter, c *call) error {
	info, err := s.Container.ContainerInspect(c.Context(), c.name, c.flag("size"))
	if err != nil {
		return err
	}

	if s.Container.ContainerOnStandby(info.ID) {
		info.State.Health = standby(info.State.Health)
	}
	return writeJSON(w, http.StatusOK, c.version.Container(info, s.Container.ContainerMAC(info.ID)))
}

// standby returns a health that keeps Traefik away. It is "none", since "unhealthy" would have other tools restart the container.
func standby(h *container.Health) *container.Health {
	switch {
	case h == nil:
		return &container.Health{Status: container.NoHealthcheck}
	case h.Status == container.Healthy:
		return &container.Health{Status: container.NoHealthcheck, Log: h.Log}
	}
	return h
}

// containerStart answers 204, or 304 when it runs already. The text of a failure decides docker run's exit code.
func (s *server) containerStart(w http.ResponseWriter, c *call) error {
	// Before API 1.24, start accepted a HostConfig. Ignoring one would start the container with the wrong settings.
	// Like docker, tolerate bodies too short to hold any, such as "{}".
	if c.ContentLength > 7 || c.ContentLength == -1 {
		return apierror.Invalid("starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24")
	}
	if c.text("checkpoint") != "" {
		return apierror.Unsupported("starting from a checkpoint is not supported; start the container without --checkpoint")
	}

	ctx, cancel := c.detached()
	defer cancel()

	warnings, err := s.Container.ContainerStart(ctx, c.name)
	if err != nil {
		return err
	}
	for _, text := range warnings {
		w.Header().Add(api.WarningHeader, text)
	}

	w.WriteHeader(http.StatusNoContent)
	return nil
}

// containerStop returns once the container has stopped. The timeout t is in seconds: negative waits forever, and absent
// uses the container's own.
func (s *server) containerStop(w http.ResponseWriter, c *call) error {
	timeout, err := c.number("t")
	if err != nil {
		return err
	}
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error {
		return s.Container.ContainerStop(ctx, c.name, c.text("signal"), timeout)
	})
}

// containerRestart takes the same parameters as stop.
func (s *server) containerRestart(w http.ResponseWriter, c *call) error {
	timeout, err := c.number("t")
	if err != nil {
		return err
	}
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error {
		return s.Container.ContainerRestart(ctx, c.name, c.text("signal"), timeout)
	})
}

// containerKill sends a signal, KILL by default. The back end parses signal names.
func (s *server) containerKill(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error { return s.Container.ContainerKill(ctx, c.name, c.text("signal")) })
}

// containerRename validates the new name as create does.
func (s *server) containerRename(w http.ResponseWriter, c *call) error {
	name := c.text("name")
	if name == "" {
		return apierror.Invalid("Neither old nor new names may be empty")
	}
	if err := input.CheckContainerName(name); err != nil {
		return err
	}
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error { return s.Container.ContainerRename(ctx, c.name, name) })
}

// containerResize sets the terminal's size in characters. Docker run repeats it until the container runs.
func (s *server) containerResize(w http.ResponseWriter, c *call) error {
	return c.resize(w, s.Container.ContainerResize)
}

// resize parses a terminal size and applies it to the container or exec named in the path.
func (c *call) resize(w http.ResponseWriter, apply func(ctx context.Context, ref string, height, width uint32) error) error {
	height, err := c.size("h", "height")
	if err != nil {
		return err
	}
	width, err := c.size("w", "width")
	if err != nil {
		return err
	}

	if err := apply(c.Context(), c.name, height, width); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// containerRemove also removes anonymous volumes if v=1.
func (s *server) containerRemove(w http.ResponseWriter, c *call) error {
	if c.flag("link") {
		return s.linkRemove(w, c)
	}
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error {
		return s.Container.ContainerRemove(ctx, c.name, c.flag("force"), c.flag("v"))
	})
}
