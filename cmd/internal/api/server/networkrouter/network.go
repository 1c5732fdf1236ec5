package networkrouter

import (
	"context"
	"net/http"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// networkList answers a bare array.
func (rt *Router) networkList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}
	list, err := rt.Backend.NetworkList(r.Context(), filter)
	if err != nil {
		return err
	}
	out := make([]compat.NetworkSummary, 0, len(list))
	for _, n := range list {
		out = append(out, compat.NetworkSummary{Summary: n, Containers: map[string]network.EndpointResource{}})
	}
	return router.WriteJSON(w, http.StatusOK, out)
}

// networkInspect is also what docker network rm asks first.
func (rt *Router) networkInspect(w http.ResponseWriter, r *router.Request) error {
	info, err := rt.Backend.NetworkInspect(r.Context(), r.Name, r.Query.Get("scope"), r.BoolParam("verbose"))
	if err != nil {
		return err
	}
	if info.Containers == nil {
		info.Containers = map[string]network.EndpointResource{}
	}
	return router.WriteJSON(w, http.StatusOK, info)
}

// networkCreate answers 201 with the ID; unknown options come back as a warning, bad values as a 400.
func (rt *Router) networkCreate(w http.ResponseWriter, r *router.Request) error {
	var req network.CreateRequest
	if err := r.DecodeJSON(w, &req); err != nil {
		return err
	}
	if err := checkNetworkName(req.Name); err != nil {
		return err
	}
	if err := labelcheck.InNetwork(req.Labels, req.Options).Err(); err != nil {
		return err
	}
	if !r.Version.Since(48) {
		req.EnableIPv4 = nil
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	response, err := rt.Backend.NetworkCreate(ctx, req)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, response)
}

// maxNameLength limits a network's name, in bytes. Docker has no limit, but here names are replicated and appear in DNS.
const maxNameLength = 255

// checkNetworkName rejects names that could not be typed again. Docker rejects only the empty name.
func checkNetworkName(name string) error {
	if strings.TrimSpace(name) == "" {
		return apierror.Invalid("invalid name: name is empty")
	}
	if len(name) > maxNameLength {
		return apierror.Invalid("invalid name %s: longer than %d bytes", input.Quote(name), maxNameLength)
	}
	for _, r := range name {
		if r < ' ' || r == 0x7f || r == '/' || r == '\uFFFD' {
			return apierror.Invalid("invalid name %s: control characters and slashes are not allowed", input.Quote(name))
		}
	}
	return nil
}

func (rt *Router) networkUpdate(r *router.Request, req api.NetworkUpdateRequest) (api.NetworkUpdateResponse, error) {
	return rt.Backend.NetworkUpdate(r.Context(), r.Name, req)
}

// networkRemove answers 204; a network in use or predefined is the back end's 403.
func (rt *Router) networkRemove(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.NetworkRemove(ctx, r.Name)
	})
}

// networkConnect answers 200 without a body, running container or not.
func (rt *Router) networkConnect(w http.ResponseWriter, r *router.Request) error {
	var req network.ConnectRequest
	if err := r.DecodeJSON(w, &req); err != nil {
		return err
	}
	if err := checkRef("container", req.Container); err != nil {
		return err
	}
	return r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Backend.NetworkConnect(ctx, r.Name, req)
	})
}

// networkDisconnect with Force works for a container that is gone.
func (rt *Router) networkDisconnect(w http.ResponseWriter, r *router.Request) error {
	var req network.DisconnectRequest
	if err := r.DecodeJSON(w, &req); err != nil {
		return err
	}
	if err := checkRef("container", req.Container); err != nil {
		return err
	}
	return r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Backend.NetworkDisconnect(ctx, r.Name, req)
	})
}

// networkPrune removes unused networks and lists them.
func (rt *Router) networkPrune(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	report, err := rt.Backend.NetworkPrune(ctx, filter)
	if err != nil {
		return err
	}
	report.NetworksDeleted = router.OrEmpty(report.NetworksDeleted)
	return router.WriteJSON(w, http.StatusOK, report)
}

// checkRef rejects an empty reference, which would match everything as a prefix.
func checkRef(noun, ref string) error {
	if strings.TrimSpace(ref) == "" {
		return apierror.Invalid("invalid %s name or ID: value is empty", noun)
	}
	return nil
}
