package server

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/servicerouter"
)

// fakeServices keeps the last spec and what came with it.
type fakeServices struct {
	servicerouter.Backend
	spec    swarm.ServiceSpec
	options api.ServiceOptions
	version uint64
	status  bool
	list    []swarm.Service
	tasks   []swarm.Task
}

func (f *fakeServices) ServiceList(_ context.Context, _ api.Filters, status bool) ([]swarm.Service, error) {
	f.status = status
	return f.list, nil
}

func (f *fakeServices) TaskList(context.Context, api.Filters) ([]swarm.Task, error) {
	return f.tasks, nil
}

func (f *fakeServices) ServiceCreate(_ context.Context, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceCreateResponse, error) {
	f.spec, f.options = spec, o
	return swarm.ServiceCreateResponse{ID: "s1"}, nil
}

func (f *fakeServices) ServiceUpdate(_ context.Context, _ string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceUpdateResponse, error) {
	f.spec, f.options, f.version = spec, o, version
	return swarm.ServiceUpdateResponse{}, nil
}

const newFields = `{"Name":"web","Networks":[{"Target":"old"}],"Mode":{"GlobalJob":{}},"TaskTemplate":{
	"Resources":{"Limits":{"Pids":5},"SwapBytes":1,"MemorySwappiness":1},"Placement":{"MaxReplicas":2},
	"ContainerSpec":{"Image":"a","Sysctls":{"a":"b"},"CapabilityAdd":["X"],"CapabilityDrop":["Y"],"Ulimits":[{"Name":"nofile"}],"OomScoreAdj":5,
		"Privileges":{"NoNewPrivileges":true,"Seccomp":{"Mode":"unconfined"},"AppArmor":{"Mode":"disabled"}},
		"Healthcheck":{"StartInterval":5000000},"Mounts":[{"Type":"tmpfs","TmpfsOptions":{"Options":[["exec"]]}}]}}}`

// TestServiceSpecOfOlderClients: each version of the API has its fields, and knows no newer ones.
func TestServiceSpecOfOlderClients(t *testing.T) {
	f := &fakes{}
	f.s.state = "active/manager"
	services := &fakeServices{}
	cfg := f.config(t)
	cfg.Service = services
	h := New(cfg)

	has := map[string]func(s *swarm.ServiceSpec) bool{
		"1.51 swap": func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.Resources.SwapBytes != nil },
		"1.46 oom":  func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.ContainerSpec.OomScoreAdj != 0 },
		"1.46 tmpfs options": func(s *swarm.ServiceSpec) bool {
			return s.TaskTemplate.ContainerSpec.Mounts[0].TmpfsOptions.Options != nil
		},
		"1.44 seccomp":      func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.ContainerSpec.Privileges.Seccomp != nil },
		"1.44 privileges":   func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.ContainerSpec.Privileges.NoNewPrivileges },
		"1.44 interval":     func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.ContainerSpec.Healthcheck.StartInterval != 0 },
		"1.41 capabilities": func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.ContainerSpec.CapabilityAdd != nil },
		"1.41 ulimits":      func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.ContainerSpec.Ulimits != nil },
		"1.41 pids":         func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.Resources.Limits.Pids != 0 },
		"1.41 jobs":         func(s *swarm.ServiceSpec) bool { return s.Mode.GlobalJob != nil },
		"1.40 sysctls":      func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.ContainerSpec.Sysctls != nil },
		"1.40 replicas":     func(s *swarm.ServiceSpec) bool { return s.TaskTemplate.Placement.MaxReplicas != 0 },
	}

	for _, version := range []string{"1.24", "1.39", "1.40", "1.41", "1.43", "1.44", "1.46", "1.51"} {
		r := httptest.NewRequest(http.MethodPost, "/v"+version+"/services/create", strings.NewReader(newFields))
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("X-Registry-Auth", "auth")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != 201 || strings.TrimSpace(w.Body.String()) != `{"ID":"s1","Warnings":null}` && strings.TrimSpace(w.Body.String()) != `{"ID":"s1"}` || services.options.RegistryAuth != "auth" {
			t.Fatalf("%s: %d %s, %+v", version, w.Code, w.Body, services.options)
		}

		for name, there := range has {
			if since, _, _ := strings.Cut(name, " "); there(&services.spec) != (version >= since) {
				t.Errorf("%s in %s: %v", name, version, there(&services.spec))
			}
		}

		if got := services.spec.TaskTemplate.Networks; len(got) != 1 || got[0].Target != "old" {
			t.Errorf("networks at the top in %s: %v", version, got)
		}
	}
}

// TestServiceQueries: parameters are read as docker reads them, and nulls, which docker-py posts, say nothing.
func TestServiceQueries(t *testing.T) {
	f := &fakes{}
	f.s.state = "active/manager"
	services := &fakeServices{}
	cfg := f.config(t)
	cfg.Service = services
	h := New(cfg)
	for _, tt := range []struct {
		method, path, body string
		code               int
		want               string
	}{
		{"GET", "/services?status=true", "", 200, "[]"},
		{"GET", "/services?status=x", "", 400, "invalid value for status: x"},
		{"GET", "/services/a?insertDefaults=x", "", 400, "invalid value for insertDefaults: x"},
		{"POST", "/services/a/update?version=7&rollback=previous&registryAuthFrom=previous-spec", `{"Name":"a","Mode":null,"EndpointSpec":null,"Networks":null,"Labels":null}`, 200, "{"},
		{"POST", "/services/a/update", `{}`, 400, "invalid service version ''"},
		{"POST", "/secrets/a/update", `{}`, 400, "invalid secret version"},
		{"POST", "/configs/a/update", `{}`, 400, "invalid config version"},
		{"POST", "/v1.36/secrets/create", `{"Templating":{"Name":"golang"}}`, 400, "secret templating is not supported on the specified API version: 1.36"},
	} {
		r := httptest.NewRequest(tt.method, tt.path, strings.NewReader(tt.body))
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != tt.code || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%s %s: %d %s, want %d %s", tt.method, tt.path, w.Code, w.Body, tt.code, tt.want)
		}
	}

	want := api.ServiceOptions{Rollback: "previous", RegistryAuthFrom: "previous-spec"}
	if !reflect.DeepEqual(services.options, want) || services.version != 7 || !services.status {
		t.Errorf("%+v", services)
	}
}

// outdated refuses every update.
type outdated struct{ fakeServices }

func (f *outdated) ServiceUpdate(_ context.Context, _ string, _ uint64, _ swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceUpdateResponse, error) {
	f.options = o
	return swarm.ServiceUpdateResponse{}, apierror.With(errors.New("too late"), apierror.Detail{Code: api.CodeOutOfSequence})
}

func TestCodesTravelInHeaders(t *testing.T) {
	f, services := &fakes{}, &outdated{}
	f.s.state = "active/manager"
	cfg := f.config(t)
	cfg.Service = services

	r := newRequest("POST", "/services/web/update?version=1", "{}")
	r.Header.Set(api.SilenceHeader, "downtime local-image")
	if code := record(New(cfg), r).Header().Get(api.CodeHeader); code != "out-of-sequence" {
		t.Errorf("the code is %q", code)
	}
	if got := services.options.Silence; !slices.Equal(got, []api.Code{api.CodeDowntime, api.CodeLocalImage}) {
		t.Errorf("silenced: %q", got)
	}
}
