package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Each field of a request means what it meant in the client's version of the API.
func TestDowngrade(t *testing.T) {
	f := &fakes{}
	var got container.CreateRequest
	f.c.create = func(_ string, req container.CreateRequest) (container.CreateResponse, error) {
		got = req
		return container.CreateResponse{ID: "c"}, nil
	}
	h := New(f.config(t))
	create := func(minor int, body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodPost, fmt.Sprintf("/v1.%d/containers/create?platform=linux/arm64", minor), strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		h.ServeHTTP(w, r)
		return w
	}

	const body = `{"Image":"box","Healthcheck":{"StartInterval":7},"HostConfig":{"ConsoleSize":[5,6],"Annotations":{"a":"b"},"Mounts":[
		{"Type":"bind","BindOptions":{"NonRecursive":true,"CreateMountpoint":true,"ReadOnlyNonRecursive":true},"VolumeOptions":{}},{"Type":"volume","BindOptions":{},"TmpfsOptions":{}}]}}`
	for _, c := range []struct {
		minor int
		want  string
	}{
		{39, "shareable [0 0] 0 0 false false false false true true"},
		{40, " [0 0] 0 0 true false false false true true"},
		{41, " [0 0] 0 0 true false false false true true"},
		{42, " [5 6] 0 0 true true false true false true"},
		{43, " [5 6] 1 0 true true false true false true"},
		{44, " [5 6] 1 7 true true true true false false"},
		{51, " [5 6] 1 7 true true true true false false"},
	} {
		if w := create(c.minor, body); w.Code != http.StatusCreated {
			t.Fatalf("1.%d: %d %s", c.minor, w.Code, w.Body)
		}
		hc, bind, vol := got.HostConfig, got.HostConfig.Mounts[0], got.HostConfig.Mounts[1]
		text := fmt.Sprint(hc.IpcMode, " ", hc.ConsoleSize, " ", len(hc.Annotations), " ", int(got.Healthcheck.StartInterval), " ", bind.BindOptions.NonRecursive, " ",
			bind.BindOptions.CreateMountpoint, " ", bind.BindOptions.ReadOnlyNonRecursive, " ", bind.VolumeOptions != nil, " ", vol.BindOptions == nil && vol.TmpfsOptions == nil, " ", f.c.options.FlatReadOnly)
		if text != c.want || f.c.options.Platform != "linux/arm64" {
			t.Errorf("1.%d: %s, want %s; %+v", c.minor, text, c.want, f.c.options)
		}
	}

	for body, want := range map[string]string{
		`{"Image":"box","HostConfig":{"Mounts":[{"Type":"bind","BindOptions":{"ReadOnlyForceRecursive":true}}]}}`: "ReadOnlyForceRecursive needs API v1.44 or newer",
		`{"Image":"box","NetworkingConfig":{"EndpointsConfig":{"b":{},"a":null}}}`:                                "Container cannot be created with multiple network endpoints: a, b",
	} {
		if w := create(43, body); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("1.43 %s: %d %s", body, w.Code, w.Body)
		}
		if w := create(44, body); w.Code != http.StatusCreated {
			t.Errorf("1.44 %s: %d %s", body, w.Code, w.Body)
		}
	}
}

// TestContainersOfOlderVersions: what an answer has depends on the client's version as well.
func TestContainersOfOlderVersions(t *testing.T) {
	f := &fakes{}
	f.c.inspect = func(string) (container.InspectResponse, error) {
		return container.InspectResponse{ID: "0123456789abcdef", Config: &container.Config{Hostname: "box"}, NetworkSettings: &container.NetworkSettings{
			Networks: map[string]*network.EndpointSettings{"bridge": {}, "mine": {Aliases: []string{"web", "box"}}},
		}}, nil
	}
	f.c.list = func(api.ListOptions) ([]container.Summary, error) {
		s := container.Summary{}
		s.HostConfig.Annotations = map[string]string{"a": "b"}
		return []container.Summary{s}, nil
	}
	h := New(f.config(t))
	for path, want := range map[string]string{
		"/v1.44/containers/box/json": `"Aliases":["web","box","0123456789ab"]`, "/v1.45/containers/box/json": `"Aliases":["web","box"]`,
		"/v1.45/containers/json": `"HostConfig":{}`, "/v1.46/containers/json": `"HostConfig":{"Annotations":{"a":"b"}}`,
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) || strings.Count(w.Body.String(), "0123456789ab\"") > 1 {
			t.Errorf("%s: no %s in %s", path, want, w.Body)
		}
	}
}
