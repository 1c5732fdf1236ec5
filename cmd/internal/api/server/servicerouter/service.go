package servicerouter

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// strictBoolParam parses a boolean parameter for which docker rejects invalid values.
func strictBoolParam(r *router.Request, key string) (bool, error) {
	text := r.Query.Get(key)
	if text == "" {
		return false, nil
	}
	v, err := strconv.ParseBool(text)
	if err != nil {
		return false, apierror.Invalid("invalid value for %s: %s: %v", key, input.Clip(text), err)
	}
	return v, nil
}

func (rt *Router) serviceList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	var status bool
	if r.Version.Since(41) {
		if status, err = strictBoolParam(r, "status"); err != nil {
			return err
		}
	}

	list, err := rt.Backend.ServiceList(r.Context(), filter, status)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

func (rt *Router) serviceInspect(w http.ResponseWriter, r *router.Request) error {
	defaults, err := strictBoolParam(r, "insertDefaults")
	if err != nil {
		return err
	}
	service, err := rt.Backend.ServiceInspect(r.Context(), r.Name, defaults)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, service)
}

// decodeServiceSpec reads the body that create and update share.
func decodeServiceSpec(w http.ResponseWriter, r *router.Request) (swarm.ServiceSpec, error) {
	var req struct {
		swarm.ServiceSpec
		Networks []swarm.NetworkAttachmentConfig // deprecated since 1.44, but Portainer sends only this
	}
	if err := r.DecodeJSON(w, &req); err != nil {
		return swarm.ServiceSpec{}, err
	}
	if len(req.TaskTemplate.Networks) == 0 {
		req.TaskTemplate.Networks = req.Networks
	}
	r.Version.DowngradeService(&req.ServiceSpec)
	return req.ServiceSpec, nil
}

// silencedWarnings returns the codes of the warnings that the client does not want.
func silencedWarnings(r *router.Request) (out []api.Code) {
	for code := range strings.FieldsSeq(r.Header.Get(api.SilenceHeader)) {
		out = append(out, api.Code(code))
	}
	return out
}

func (rt *Router) serviceCreate(w http.ResponseWriter, r *router.Request) error {
	spec, err := decodeServiceSpec(w, r)
	if err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	response, err := rt.Backend.ServiceCreate(ctx, spec, api.ServiceOptions{
		RegistryAuth: r.Header.Get(registry.AuthHeader),
		Silence:      silencedWarnings(r),
	})
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, response)
}

func (rt *Router) serviceUpdate(w http.ResponseWriter, r *router.Request) error {
	spec, err := decodeServiceSpec(w, r)
	if err != nil {
		return err
	}

	version, err := r.ObjectVersion("service")
	if err != nil {
		return err
	}

	if err := rt.awaitTurn(r); err != nil {
		return err
	}
	ctx, cancel := r.DetachedContext()
	defer cancel()

	response, err := rt.Backend.ServiceUpdate(ctx, r.Name, version, spec, api.ServiceOptions{
		RegistryAuth:     r.Header.Get(registry.AuthHeader),
		RegistryAuthFrom: r.Query.Get("registryAuthFrom"),
		Rollback:         r.Query.Get("rollback"),
		Silence:          silencedWarnings(r),
		SwitchStorage:    r.Header.Get(api.SwitchStorageHeader) == "true",
	})
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, response)
}

// serviceRemove answers 200 without a body.
func (rt *Router) serviceRemove(w http.ResponseWriter, r *router.Request) error {
	if err := rt.awaitTurn(r); err != nil {
		return err
	}
	return r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Backend.ServiceRemove(ctx, r.Name)
	})
}

// awaitTurn is not detached from the client: a change that a user has given up must not happen later.
func (rt *Router) awaitTurn(r *router.Request) error {
	if rt.AwaitTurn == nil {
		return nil
	}
	return rt.AwaitTurn(r.Context(), r.Name)
}

func (rt *Router) taskList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}
	list, err := rt.Backend.TaskList(r.Context(), filter)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

func (rt *Router) taskInspect(w http.ResponseWriter, r *router.Request) error {
	task, err := rt.Backend.TaskInspect(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, task)
}

func (rt *Router) serviceRebalance(r *router.Request, _ api.None) error {
	return rt.Backend.ServiceRebalance(r.Context(), r.Name)
}

// serviceTrigger runs a scheduled job out of turn.
func (rt *Router) serviceTrigger(r *router.Request, _ api.None) (api.JobTriggerResponse, error) {
	return rt.Backend.ServiceTrigger(r.Context(), r.Name)
}

// serviceBind sets a replica's binding: the host whose volumes the replica runs on.
func (rt *Router) serviceBind(r *router.Request, req api.BindRequest) ([]api.Binding, error) {
	return rt.Backend.ServiceBind(r.Context(), r.Name, req)
}

func (rt *Router) bindingList(r *router.Request, services []string) ([]api.Binding, error) {
	return rt.Backend.BindingList(r.Context(), services)
}

func (rt *Router) jobList(r *router.Request, _ api.None) ([]api.ScheduledJob, error) {
	jobs, err := rt.Backend.JobList(r.Context())
	return router.OrEmpty(jobs), err
}

func (rt *Router) rolloutList(r *router.Request, filter api.Filters) ([]api.Rollout, error) {
	rollouts, err := rt.Backend.RolloutList(r.Context(), filter)
	return router.OrEmpty(rollouts), err
}

// serviceVerdicts says whether services are converging, ready or failed.
func (rt *Router) serviceVerdicts(r *router.Request, req api.VerdictRequest) (api.VerdictResponse, error) {
	return rt.Backend.Verdicts(r.Context(), req)
}

func (rt *Router) nodeEvacuation(r *router.Request, _ api.None) (api.Evacuation, error) {
	return rt.Backend.NodeEvacuation(r.Context(), r.Name)
}

func (rt *Router) nodeEvacuate(r *router.Request, _ api.None) error {
	return rt.Backend.NodeEvacuate(r.Context(), r.Name)
}
