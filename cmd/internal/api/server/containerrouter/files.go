package containerrouter

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// pathStatHeader carries a container.PathStat as base64-encoded JSON.
const pathStatHeader = "X-Docker-Container-Path-Stat"

func setPathStat(w http.ResponseWriter, stat container.PathStat) error {
	encoded, err := json.Marshal(stat)
	if err != nil {
		return err
	}
	w.Header().Set(pathStatHeader, base64.StdEncoding.EncodeToString(encoded))
	return nil
}

// pathParam reads the parameter that all archive routes need.
func pathParam(r *router.Request) (string, error) {
	p := r.Query.Get("path")
	if p == "" {
		return "", apierror.Invalid("missing parameter: path")
	}
	return p, nil
}

func (rt *Router) archiveStat(w http.ResponseWriter, r *router.Request) error {
	path, err := pathParam(r)
	if err != nil {
		return err
	}
	stat, err := rt.Files.ContainerStatPath(r.Context(), r.Name, path)
	if err != nil {
		return err
	}
	return setPathStat(w, stat)
}

// archiveGet sets the stat header and then streams the archive.
func (rt *Router) archiveGet(w http.ResponseWriter, r *router.Request) error {
	path, err := pathParam(r)
	if err != nil {
		return err
	}
	return rt.Files.ContainerArchive(r.Context(), r.Name, path, func(stat container.PathStat) io.Writer {
		w.Header().Set("Content-Type", "application/x-tar")
		_ = setPathStat(w, stat) // a PathStat always marshals
		return w
	})
}

// archivePut takes an archive of any length as the body; its type does not matter.
func (rt *Router) archivePut(w http.ResponseWriter, r *router.Request) error {
	path, err := pathParam(r)
	if err != nil {
		return err
	}
	opts := api.ExtractOptions{NoOverwriteDirNonDir: r.BoolParam("noOverwriteDirNonDir"), CopyUIDGID: r.BoolParam("copyUIDGID")}
	if err := rt.Files.ContainerExtract(r.Context(), r.Name, path, opts, r.Body); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

func (rt *Router) containerExport(w http.ResponseWriter, r *router.Request) error {
	w.Header().Set("Content-Type", "application/octet-stream")
	return rt.Files.ContainerExport(r.Context(), r.Name, w)
}

func (rt *Router) containerChanges(w http.ResponseWriter, r *router.Request) error {
	list, err := rt.Files.ContainerChanges(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

func (rt *Router) containerReplaced(r *router.Request, req endpoint.ContainerReplacedRequest) ([]string, error) {
	sources, err := rt.Files.ContainerReplaced(r.Context(), r.Name, req.OnlyRemoved)
	return router.OrEmpty(sources), err
}

// commit pauses the container unless pause=false.
func (rt *Router) commit(w http.ResponseWriter, r *router.Request) error {
	var config *container.Config
	if err := r.DecodeJSON(w, &config); err != nil {
		return err
	}

	opts := api.CommitOptions{
		Comment: r.Query.Get("comment"),
		Author:  r.Query.Get("author"),
		Changes: r.Query["changes"],
		Config:  config,
		Pause:   !r.Query.Has("pause") || r.BoolParam("pause"),
	}
	if repo := r.Query.Get("repo"); repo != "" {
		ref, err := input.JoinTag(repo, r.Query.Get("tag"))
		if err != nil {
			return err
		}
		opts.Ref = ref
	}

	if r.Query.Get("container") == "" {
		return apierror.Invalid("missing parameter: container")
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()

	id, err := rt.Files.ContainerCommit(ctx, r.Query.Get("container"), opts)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, container.CommitResponse{ID: id})
}
