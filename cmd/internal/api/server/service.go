package server

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// serviceRoutes are docker's services and tasks.
func (s *server) serviceRoutes() []route {
	return []route{
		{"GET", "/services", s.inSwarm(s.serviceList)},
		{"POST", "/services/create", s.inSwarm(s.serviceCreate)},
		{"GET", "/services/{id}", s.inSwarm(s.serviceInspect)},
		{"DELETE", "/services/{id}", s.inSwarm(s.serviceRemove)},
		{"POST", "/services/{id}/update", s.inSwarm(s.serviceUpdate)},
		{"POST", "/services/{id}/rebalance", s.inSwarm(s.serviceRebalance)},
		{"POST", "/services/{id}/trigger", s.inSwarm(s.serviceTrigger)},
		{"POST", "/services/{id}/bind", s.inSwarm(s.serviceBind)},
		{"GET", "/cluster/bindings", s.inSwarm(s.bindingList)},
		{"GET", "/cluster/jobs", s.inSwarm(s.jobList)},
		{"GET", "/cluster/rollouts", s.inSwarm(s.rolloutList)},
		{"POST", "/cluster/verdicts", s.inSwarm(s.verdicts)},
		{"GET", "/cluster/logs", s.inSwarm(s.stackLogs)},
		{"GET", "/services/{id}/logs", s.inSwarm(s.serviceLogs)},
		{"GET", "/tasks", s.inSwarm(s.taskList)},
		{"GET", "/tasks/{id}", s.inSwarm(s.taskInspect)},
		{"GET", "/tasks/{id}/logs", s.inSwarm(s.taskLogs)},
	}
}

// inSwarm wraps a handler that requires cluster membership.
func (s *server) inSwarm(serve handler) handler {
	return func(w http.ResponseWriter, c *call) error {
		if !s.isMember(c) {
			return errNoManager()
		}
		return serve(w, c)
	}
}

// strictFlag parses a boolean parameter for which docker rejects invalid values.
func (c *call) strictFlag(key string) (bool, error) {
	text := c.text(key)
	if text == "" {
		return false, nil
	}
	v, err := strconv.ParseBool(text)
	if err != nil {
		return false, apierror.Invalid("invalid value for %s: %s: %v", key, input.Clip(text), err)
	}
	return v, nil
}

// objectVersion parses the version that an update is based on.
func (c *call) objectVersion(noun string) (uint64, error) {
	v, err := strconv.ParseUint(c.text("version"), 10, 64)
	if err != nil {
		return 0, apierror.Invalid("invalid %s version '%s': %v", noun, input.Clip(c.text("version")), err)
	}
	return v, nil
}

func (s *server) serviceList(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}

	var status bool
	if c.since(41) {
		if status, err = c.strictFlag("status"); err != nil {
			return err
		}
	}

	list, err := s.Service.ServiceList(c.Context(), f, status)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(list))
}

// verdicts is a minictl extension.
func (s *server) verdicts(w http.ResponseWriter, c *call) error {
	var request api.VerdictRequest
	if err := c.body(w, &request); err != nil {
		return err
	}
	response, err := s.Service.Verdicts(c.Context(), request)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, response)
}

// rolloutList is a minictl extension.
func (s *server) rolloutList(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}
	list, err := s.Service.RolloutList(c.Context(), f)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(list))
}

func (s *server) serviceInspect(w http.ResponseWriter, c *call) error {
	defaults, err := c.strictFlag("insertDefaults")
	if err != nil {
		return err
	}
	service, err := s.Service.ServiceInspect(c.Context(), c.name, defaults)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, service)
}

// serviceSpec reads the body that create and update share.
func (c *call) serviceSpec(w http.ResponseWriter) (swarm.ServiceSpec, error) {
	var req struct {
		swarm.ServiceSpec
		Networks []swarm.NetworkAttachmentConfig // deprecated since 1.44, but Portainer sends only this
	}
	if err := c.body(w, &req); err != nil {
		return swarm.ServiceSpec{}, err
	}
	if len(req.TaskTemplate.Networks) == 0 {
		req.TaskTemplate.Networks = req.Networks
	}
	c.version.DowngradeService(&req.ServiceSpec)
	return req.ServiceSpec, nil
}

// silenced returns the codes of the warnings that the client does not want.
func (c *call) silenced() (out []api.Code) {
	for code := range strings.FieldsSeq(c.Header.Get(api.SilenceHeader)) {
		out = append(out, api.Code(code))
	}
	return out
}

func (s *server) serviceCreate(w http.ResponseWriter, c *call) error {
	spec, err := c.serviceSpec(w)
	if err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()
	res, err := s.Service.ServiceCreate(ctx, spec, api.ServiceOptions{RegistryAuth: c.Header.Get(registry.AuthHeader), Silence: c.silenced()})
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusCreated, res)
}

func (s *server) serviceUpdate(w http.ResponseWriter, c *call) error {
	spec, err := c.serviceSpec(w)
	if err != nil {
		return err
	}

	version, err := c.objectVersion("service")
	if err != nil {
		return err
	}

	ctx, cancel := c.detached()
	defer cancel()

	res, err := s.Service.ServiceUpdate(ctx, c.name, version, spec, api.ServiceOptions{
		RegistryAuth: c.Header.Get(registry.AuthHeader), RegistryAuthFrom: c.text("registryAuthFrom"), Rollback: c.text("rollback"),
		Silence: c.silenced(),
	})
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, res)
}

// serviceRemove answers 200 without a body.
func (s *server) serviceRemove(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Service.ServiceRemove(ctx, c.name) })
}

// serviceRebalance is a minictl extension.
func (s *server) serviceRebalance(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Service.ServiceRebalance(ctx, c.name) })
}

// serviceTrigger is a minictl extension.
func (s *server) serviceTrigger(w http.ResponseWriter, c *call) error {
	res, err := s.Service.ServiceTrigger(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, res)
}

// jobList is a minictl extension.
func (s *server) jobList(w http.ResponseWriter, c *call) error {
	list, err := s.Service.JobList(c.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(list))
}

func (s *server) taskList(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}
	list, err := s.Service.TaskList(c.Context(), f)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(list))
}

func (s *server) taskInspect(w http.ResponseWriter, c *call) error {
	task, err := s.Service.TaskInspect(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, task)
}

func (s *server) serviceLogs(w http.ResponseWriter, c *call) error {
	service, err := s.Service.ServiceInspect(c.Context(), c.name, false)
	if err != nil {
		return err
	}
	return s.logsOf(w, c, service.ID, "", service.Spec.TaskTemplate)
}

func (s *server) taskLogs(w http.ResponseWriter, c *call) error {
	task, err := s.Service.TaskInspect(c.Context(), c.name)
	if err != nil {
		return err
	}
	return s.logsOf(w, c, "", task.ID, task.Spec)
}

// logsOf answers with tasks' logs, framed unless they have a terminal.
func (s *server) logsOf(w http.ResponseWriter, c *call, service, task string, spec swarm.TaskSpec) error {
	if spec.ContainerSpec == nil {
		return errors.New("logs only supported on container tasks")
	}
	opts, err := c.logsOptions()
	if err != nil {
		return err
	}
	tty := spec.ContainerSpec.TTY
	return c.sendLogs(w, opts, tty, func(out *streaming.Flusher) error { return s.Logs.Write(c.Context(), service, task, opts, tty, out) })
}
