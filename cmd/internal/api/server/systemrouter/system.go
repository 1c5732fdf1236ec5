package systemrouter

import (
	"encoding/json"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/build"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// webPage serves the page on the socket too: curl --unix-socket shows it on a host without the port.
func (rt *Router) webPage(w http.ResponseWriter, r *router.Request) error {
	if rt.Page == nil {
		return errdefs.ErrNotFound.WithMessage("page not found")
	}
	rt.Page.ServeHTTP(w, r.Request)
	return nil
}

// ping tells clients which version to speak; each invocation of docker begins with it.
func (rt *Router) ping(w http.ResponseWriter, r *router.Request) error {
	h := w.Header()
	h.Set("Cache-Control", "no-cache, no-store, must-revalidate")
	h.Set("Pragma", "no-cache")
	h.Set("Builder-Version", string(rt.builderVersion()))
	h.Set("Swarm", rt.Backend.SwarmState(r.Context()))
	h.Set("Content-Type", "text/plain; charset=utf-8")
	if r.Method == http.MethodHead {
		h.Set("Content-Length", "0")
		return nil
	}
	_, _ = w.Write([]byte("OK"))
	return nil
}

// builderVersion tells clients whether to use buildx.
func (rt *Router) builderVersion() build.BuilderVersion {
	if rt.Builder == nil {
		return build.BuilderV1
	}
	return build.BuilderBuildKit
}

// versionInfo adds the supported API versions to the back end's response.
func (rt *Router) versionInfo(w http.ResponseWriter, r *router.Request) error {
	v, err := rt.Backend.Version(r.Context())
	if err != nil {
		return err
	}
	v.APIVersion = compat.MaxVersion
	v.MinAPIVersion = compat.MinVersion
	return router.WriteJSON(w, http.StatusOK, v)
}

// plugins lists docker's managed plugins, of which there are none. Portainer requests them before showing a service.
func (rt *Router) plugins(w http.ResponseWriter, _ *router.Request) error {
	return router.WriteJSON(w, http.StatusOK, []struct{}{})
}

// info is docker info; its Swarm part makes docker node ls work.
func (rt *Router) info(w http.ResponseWriter, r *router.Request) error {
	var findings []api.Finding
	if rt.Doctor != nil {
		findings = rt.Doctor.Findings(r.Context())
	}
	info, err := rt.Backend.Info(r.Context(), findings)
	if err != nil {
		return err
	}
	info.Warnings = append(info.Warnings, info.Swarm.Warnings...)
	return router.WriteJSON(w, http.StatusOK, r.Version.Info(info))
}

// events streams until the back end closes its channel or the client disconnects. The back end must stop sending when
// its context ends.
func (rt *Router) events(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	since := r.Query.Get("since")
	if err := input.CheckTime("since", since); err != nil {
		return err
	}

	until := r.Query.Get("until")
	if err := input.CheckTime("until", until); err != nil {
		return err
	}

	stream, err := rt.Backend.Events(r.Context(), since, until, filter)
	if err != nil {
		return err
	}

	out := &streaming.Flusher{W: w}
	w.Header().Set("Content-Type", "application/json")
	out.Begin()
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)

	for {
		select {
		case <-r.Context().Done():
			return nil
		case err := <-stream.Err:
			return err
		case event, ok := <-stream.Messages:
			if !ok {
				return nil
			}
			if err := enc.Encode(compat.NewEvent(event)); err != nil {
				return nil // the client has disconnected
			}
		}
	}
}
