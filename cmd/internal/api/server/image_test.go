package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cmd/internal/api"
)

// A client that names a platform gets that one or is refused; the parameter is never passed over.
func TestImagePlatform(t *testing.T) {
	f := &fakes{}
	f.i.inspect = func(string) (image.InspectResponse, error) {
		return image.InspectResponse{ID: "sha256:00", Os: "linux", Architecture: "arm64", Variant: "v8", Manifests: make([]image.ManifestSummary, 1)}, nil
	}
	f.i.list = func(bool, api.Filters) ([]image.Summary, error) {
		return []image.Summary{{Manifests: make([]image.ManifestSummary, 1)}}, nil
	}
	h := New(f.config(t))
	for _, c := range []struct {
		platform string
		want     int
		text     string
	}{
		{"", http.StatusOK, "sha256:00"},
		{`{"os":"linux","architecture":"arm64"}`, http.StatusOK, "sha256:00"},
		{`{"os":"linux","architecture":"s390x"}`, http.StatusNotFound, ") does not match the specified platform (linux/s390x)"},
		{`linux/arm64`, http.StatusBadRequest, "invalid platform"}, {`{}`, http.StatusBadRequest, "invalid platform"},
		{`{"os":"` + strings.Repeat("x", 1<<16) + `"}`, http.StatusBadRequest, "invalid platform"},
		{`{"os":"../x","architecture":"y"}`, http.StatusBadRequest, "invalid platform"},
	} {
		for _, path := range []string{"/images/box/json", "/images/box/get", "/images/get?names=box", "/images/box/history"} {
			if c.want == http.StatusOK && path != "/images/box/json" {
				continue // those answer from back ends that are not made here
			}

			u, err := url.Parse(path)
			if err != nil {
				t.Fatal(err)
			}

			q := u.Query()
			if c.platform != "" {
				q.Set("platform", c.platform)
			}

			u.RawQuery = q.Encode()
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, u.String(), nil))
			if w.Code != c.want || !strings.Contains(w.Body.String(), c.text) {
				t.Errorf("%s of %.60s: %d %.200s", path, c.platform, w.Code, w.Body)
			}
		}
	}

	for query, want := range map[string]int{
		`platforms={}`: http.StatusBadRequest, `platforms={"os":"linux","architecture":"s390x"}`: http.StatusNotFound,
		`platforms={"os":"linux","architecture":"s390x"}&platforms={"os":"linux","architecture":"arm64"}`: http.StatusNotImplemented,
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodDelete, "/images/box?"+strings.ReplaceAll(query, `"`, "%22"), nil))
		if w.Code != want {
			t.Errorf("removing %s: %d %s", query, w.Code, w.Body)
		}
	}

	for path, want := range map[string]bool{
		"/v1.46/images/json?manifests=1": false, "/v1.47/images/json?manifests=1": true, "/images/json": false,
		"/v1.47/images/box/json?manifests=1": false, "/v1.48/images/box/json?manifests=1": true, "/images/box/json": false,
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if got := strings.Contains(w.Body.String(), `"Manifests":[{`); w.Code != http.StatusOK || got != want {
			t.Errorf("%s: %d, manifests %v: %s", path, w.Code, got, w.Body)
		}
	}

	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/images/box/json?manifests=1&platform=%7B%22os%22:%22linux%22,%22architecture%22:%22arm64%22%7D", nil))
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "manifests and platform options cannot both be set") {
		t.Errorf("one platform and all: %d %s", w.Code, w.Body)
	}
}

// Clients reckon with fields that are gone from today's types, each at its own version.
func TestImagesOfOlderVersions(t *testing.T) {
	f := &fakes{}
	f.i.inspect = func(string) (image.InspectResponse, error) {
		return image.InspectResponse{ID: "sha256:00", Size: 7}, nil
	}
	f.i.list = func(bool, api.Filters) ([]image.Summary, error) {
		return []image.Summary{{ID: "sha256:00", Size: 7, SharedSize: -1, Manifests: make([]image.ManifestSummary, 1)}}, nil
	}
	h := New(f.config(t))
	for _, path := range []string{"/images/json", "/images/box/json", "/system/df?type=image"} {
		for version, old := range map[string]bool{"/v1.41": true, "/v1.43": true, "/v1.44": false, "": false} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, version+path, nil))
			if got := strings.Contains(w.Body.String(), `"VirtualSize":7`); w.Code != http.StatusOK || got != old || strings.Contains(w.Body.String(), "Manifests") {
				t.Errorf("%s%s: %d %s", version, path, w.Code, w.Body)
			}
		}
	}

	for path, want := range map[string]string{
		"/images/json?shared-size=1": `"SharedSize":5`, "/images/json": `"SharedSize":-1`, "/v1.41/images/json?shared-size=1": `"SharedSize":-1`,
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: no %s in %s", path, want, w.Body)
		}
	}

	// docker-compose 1 and scripts in Python take a missing key for an error.
	f.i.inspect = func(string) (image.InspectResponse, error) {
		config := &dockerspec.DockerOCIImageConfig{}
		config.Volumes, config.User = map[string]struct{}{"/data": {}}, "me"
		return image.InspectResponse{ID: "sha256:00", Config: config}, nil
	}

	const config = `"Cmd":null,"Entrypoint":null,"Env":null,"Labels":null,"OnBuild":null,"User":"me","Volumes":{"/data":{}},"WorkingDir":""}`
	const container = `{"AttachStderr":false,"AttachStdin":false,"AttachStdout":false,"Cmd":null,"Domainname":"","Entrypoint":null,"Env":null,` +
		`"Hostname":"","Image":"","Labels":null,"OnBuild":null,"OpenStdin":false,"StdinOnce":false,"Tty":false,"User":"me","Volumes":{"/data":{}},"WorkingDir":""}`
	for version, want := range map[string]string{
		"/v1.43": `"Created":"0001-01-01T00:00:00Z"`, "/v1.44": `"Config":` + container + `,"GraphDriver":{"Data":null,"Name":"overlayfs"},"Container":"","ContainerConfig":` + container + "}",
		"/v1.45": `"Config":` + container + `,"GraphDriver":{"Data":null,"Name":"overlayfs"}}`, "/v1.50": `"Config":{` + config, "": `"Config":{` + config,
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, version+"/images/box/json", nil))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: no %s in %s", version, want, w.Body)
		}
	}

	for agent, want := range map[string]bool{"docker-compose/1.29.2 docker-py/5.0.3 Linux/6.1": true, "docker-compose/2.40": false, "docker-sdk-python/7": false} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/v1.51/images/box/json", nil)
		r.Header.Set("User-Agent", agent)
		h.ServeHTTP(w, r)
		if strings.Contains(w.Body.String(), `"ContainerConfig":{`) != want {
			t.Errorf("%s: %s", agent, w.Body)
		}
	}

	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/images/box/json", nil))
	for _, field := range []string{`"Parent":""`, `"Comment":""`, `"DockerVersion":""`, `"Author":""`, `"GraphDriver":{"Data":null,"Name":"overlayfs"}`} {
		if !strings.Contains(w.Body.String(), field) {
			t.Errorf("no %s in %s", field, w.Body)
		}
	}
}

func TestImportFromURL(t *testing.T) {
	f := &fakes{}
	var got string
	f.i.imp = func(r io.Reader, ref string, _ []string, _ api.Progress) error {
		b, err := io.ReadAll(r)
		got = ref + " " + string(b)
		return err
	}
	w := httptest.NewRecorder()
	New(f.config(t)).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/images/create?fromSrc=http%3A%2F%2Fh%2Froot.tar&repo=box&tag=1", nil))
	if w.Code != http.StatusOK || got != "box:1 from http://h/root.tar" {
		t.Errorf("%d %s, imported %q", w.Code, w.Body, got)
	}
}
