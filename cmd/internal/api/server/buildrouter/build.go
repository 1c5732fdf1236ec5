package buildrouter

import (
	"net/http"

	"github.com/moby/moby/api/types/build"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
	"github.com/minictl/minictl/runtime/image"
)

// build responds in docker's order: builder output, the ID as an aux message, then the "Successfully" lines. A quiet
// build returns only the ID.
func (rt *Router) build(w http.ResponseWriter, r *router.Request) error {
	opts, err := parseBuildOptions(r)
	if err != nil {
		return err
	}

	if r.Query.Get("version") == string(build.BuilderBuildKit) {
		return rt.buildTraced(w, r, opts)
	}

	progress := streaming.NewProgress(w, r.ExplainError)
	var lines api.Progress = progress
	quiet := r.BoolParam("q")
	if quiet {
		lines = noProgress{}
	}

	id, err := rt.Backend.ImageBuild(r.Context(), opts, r.Body, lines)
	if err != nil {
		return progress.Finish(err)
	}
	if quiet {
		progress.Stream(id + "\n")
		return progress.Finish(nil)
	}

	progress.Send(streaming.Line{Aux: build.Result{ID: id}})
	progress.Stream("Successfully built " + image.ShortID(id) + "\n")
	for _, tag := range opts.Tags {
		progress.Stream("Successfully tagged " + image.Familiar(tag) + "\n")
	}
	return progress.Finish(nil)
}

// buildTraced serves the clients that show BuildKit's progress themselves but predate buildx, such as docker 20.10.
func (rt *Router) buildTraced(w http.ResponseWriter, r *router.Request, opts image.Build) error {
	switch {
	case rt.Builder == nil:
		return apierror.Unsupported("%s", noBuilder)
	case opts.Remote == "upload-request":
		return apierror.Unsupported("this client's way to send an archive is not supported; build a folder, or set DOCKER_BUILDKIT=0")
	}

	opts.Session = r.Query.Get("session")
	if opts.Remote == "client-session" {
		opts.Remote = ""
		opts.ContextInSession = true
	}
	if opts.ContextInSession && opts.Session == "" {
		return apierror.Invalid("the context is in a session, but none is named")
	}

	progress := streaming.NewProgress(w, r.ExplainError)
	opts.Trace = func(status []byte) { progress.Send(streaming.Line{ID: "moby.buildkit.trace", Aux: status}) }

	id, err := rt.Backend.ImageBuild(r.Context(), opts, r.Body, noProgress{})
	if err != nil {
		return progress.Finish(err)
	}

	progress.Send(streaming.Line{ID: "moby.image.id", Aux: build.Result{ID: id}})
	if r.BoolParam("q") {
		progress.Stream(id + "\n")
	}
	return progress.Finish(nil)
}

// noProgress discards progress.
type noProgress struct{}

// Status implements Progress.
func (noProgress) Status(string, string, int64, int64) {}

// Stream implements Progress.
func (noProgress) Stream(string) {}
