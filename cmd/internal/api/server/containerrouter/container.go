package containerrouter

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
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	runtimecontainer "github.com/minictl/minictl/runtime/container"
)

// containerList ignores the obsolete before and since parameters, which docker replaced with filters.
func (rt *Router) containerList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	limit, err := r.IntParam("limit")
	if err != nil {
		return err
	}

	opts := api.ListOptions{All: r.BoolParam("all"), Size: r.BoolParam("size"), Filters: filter}
	if limit != nil && *limit > 0 {
		opts.Limit = *limit
	}

	list, err := rt.Backend.ContainerList(r.Context(), opts)
	if err != nil {
		return err
	}

	if !r.Version.Since(46) {
		for i := range list {
			list[i].HostConfig.Annotations = nil
		}
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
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
func (rt *Router) containerCreate(w http.ResponseWriter, r *router.Request) error {
	name := r.Query.Get("name")
	if name != "" {
		if err := checkContainerName(name); err != nil {
			return err
		}
	}

	if err := r.RequireJSON(); err != nil {
		return err
	}
	if r.ContentLength == 0 {
		return apierror.Invalid("invalid JSON: got EOF while reading request body")
	}

	var body compat.CreateBody
	if err := r.DecodeJSON(w, &body); err != nil {
		return err
	}

	req, err := body.Request()
	if err != nil {
		return err
	}
	if err := checkLabels(req); err != nil {
		return err
	}

	opts := api.CreateOptions{
		Platform:     r.Query.Get("platform"),
		NetworkOrder: networkOrder(r.Header),
		FlatReadOnly: !r.Version.Since(44),
		HostCgroupns: !r.Version.Since(41),
	}
	if err := r.Version.DowngradeContainer(req); err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()

	response, err := rt.Backend.ContainerCreate(ctx, name, opts, req)
	if err != nil {
		return err
	}

	response.Warnings = router.OrEmpty(append(response.Warnings, body.Warnings()...))
	return router.WriteJSON(w, http.StatusCreated, response)
}

func checkLabels(req container.CreateRequest) error {
	mistakes := labelcheck.In(labelcheck.Container, req.Config.Labels)
	if req.HostConfig != nil {
		mistakes = append(mistakes, labelcheck.InMounts(req.HostConfig.Mounts)...)
	}
	return mistakes.Err()
}

// nameChars is how docker writes the rule in its messages.
const nameChars = "[a-zA-Z0-9][a-zA-Z0-9_.-]"

// checkContainerName applies docker's rule. It allows a leading slash, because inspect returns names with one.
func checkContainerName(name string) error {
	if runtimecontainer.ValidName(strings.TrimPrefix(name, "/")) {
		return nil
	}
	return apierror.Invalid("Invalid container name (%s), only %s are allowed", input.Clip(name), nameChars)
}

// containerInspect adds the legacy fields that moby's types have dropped.
func (rt *Router) containerInspect(w http.ResponseWriter, r *router.Request) error {
	info, err := rt.Backend.ContainerInspect(r.Context(), r.Name, r.BoolParam("size"))
	if err != nil {
		return err
	}

	if rt.Backend.ContainerOnStandby(info.ID) {
		info.State.Health = standbyHealth(info.State.Health)
	}
	return router.WriteJSON(w, http.StatusOK, r.Version.Container(info, rt.Backend.ContainerMAC(info.ID)))
}

// standbyHealth returns the health to report for a container on standby, which proxies such as Traefik must send no
// requests to. The status is "none", since "unhealthy" would make other tools restart the container.
func standbyHealth(health *container.Health) *container.Health {
	switch {
	case health == nil:
		return &container.Health{Status: container.NoHealthcheck}
	case health.Status == container.Healthy:
		return &container.Health{Status: container.NoHealthcheck, Log: health.Log}
	}
	return health
}

// containerStart answers 204, or 304 when it runs already. The text of a failure decides docker run's exit code.
func (rt *Router) containerStart(w http.ResponseWriter, r *router.Request) error {
	// Before API 1.24, start accepted a HostConfig. Ignoring one would start the container with the wrong settings.
	// Like docker, tolerate bodies too short to hold any, such as "{}".
	if r.ContentLength > 7 || r.ContentLength == -1 {
		return apierror.Invalid("starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24")
	}
	if r.Query.Get("checkpoint") != "" {
		return apierror.Unsupported("starting from a checkpoint is not supported; start the container without --checkpoint")
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()

	warnings, err := rt.Backend.ContainerStart(ctx, r.Name)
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
func (rt *Router) containerStop(w http.ResponseWriter, r *router.Request) error {
	timeout, err := r.IntParam("t")
	if err != nil {
		return err
	}
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerStop(ctx, r.Name, r.Query.Get("signal"), timeout)
	})
}

// containerRestart takes the same parameters as stop.
func (rt *Router) containerRestart(w http.ResponseWriter, r *router.Request) error {
	timeout, err := r.IntParam("t")
	if err != nil {
		return err
	}
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerRestart(ctx, r.Name, r.Query.Get("signal"), timeout)
	})
}

// containerKill sends a signal, KILL by default. The back end parses signal names.
func (rt *Router) containerKill(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerKill(ctx, r.Name, r.Query.Get("signal"))
	})
}

// containerRename validates the new name as create does.
func (rt *Router) containerRename(w http.ResponseWriter, r *router.Request) error {
	name := r.Query.Get("name")
	if name == "" {
		return apierror.Invalid("Neither old nor new names may be empty")
	}
	if err := checkContainerName(name); err != nil {
		return err
	}
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerRename(ctx, r.Name, name)
	})
}

// containerRemove also removes anonymous volumes if v=1.
func (rt *Router) containerRemove(w http.ResponseWriter, r *router.Request) error {
	if r.BoolParam("link") {
		return rt.linkRemove(w, r)
	}
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerRemove(ctx, r.Name, r.BoolParam("force"), r.BoolParam("v"))
	})
}

// linkRemove needs link=1. Without it docker would remove the link's target.
func (rt *Router) linkRemove(w http.ResponseWriter, r *router.Request) error {
	if !r.BoolParam("link") {
		return apierror.Invalid("%s is not the name of a container: to remove a link, add --link", input.Clip(r.Name))
	}
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerUnlink(ctx, r.Name)
	})
}

func (rt *Router) containersPrune(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	report, err := rt.Backend.ContainersPrune(ctx, filter)
	if err != nil {
		return err
	}
	report.ContainersDeleted = router.OrEmpty(report.ContainersDeleted)
	return router.WriteJSON(w, http.StatusOK, report)
}
