package swarmrouter

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// nodeList is docker node ls; the client then asks /info which row is this host.
func (rt *Router) nodeList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}
	list, err := rt.Backend.NodeList(r.Context(), filter)
	if err != nil {
		return swarmError(err)
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

// nodeInspect takes an ID or a name; docker resolves self by /info.
func (rt *Router) nodeInspect(w http.ResponseWriter, r *router.Request) error {
	node, err := rt.Backend.NodeInspect(r.Context(), r.Name)
	if err != nil {
		return swarmError(err)
	}
	return router.WriteJSON(w, http.StatusOK, node)
}

// nodeRemove drops a host that is gone; docker answers 200 without a body.
func (rt *Router) nodeRemove(w http.ResponseWriter, r *router.Request) error {
	err := r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Backend.NodeRemove(ctx, r.Name, r.BoolParam("force"))
	})
	return swarmError(err)
}

// nodeUpdate takes the whole spec and the version that it is based on, so that concurrent updates are detected.
func (rt *Router) nodeUpdate(w http.ResponseWriter, r *router.Request) error {
	var spec swarm.NodeSpec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}

	version, err := strconv.ParseUint(r.Query.Get("version"), 10, 64)
	if err != nil {
		return apierror.Invalid("invalid node version %s: %v", input.Quote(r.Query.Get("version")), errors.Unwrap(err))
	}

	if spec.Role != swarm.NodeRoleManager && spec.Role != swarm.NodeRoleWorker {
		return apierror.Invalid("invalid Role: %s", input.Quote(string(spec.Role)))
	}
	if spec.Availability == "" {
		return apierror.Invalid("invalid Availability: \"\"")
	}
	if err := checkAvailability(spec.Availability); err != nil {
		return err
	}

	err = r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Backend.NodeUpdate(ctx, r.Name, version, spec)
	})
	return swarmError(err)
}

// checkAvailability accepts docker's availability values and the empty string.
func checkAvailability(a swarm.NodeAvailability) error {
	switch a {
	case "", swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
		return nil
	}
	return apierror.Invalid("invalid Availability: %s", input.Quote(string(a)))
}
