package imagerouter

import (
	"context"
	"io"
	"net/http"

	"github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
	runtimeimage "github.com/minictl/minictl/runtime/image"
)

// markManaged marks ctx if the request comes from minictl deploy or compose, whose images the daemon manages itself.
func markManaged(ctx context.Context, r *router.Request) context.Context {
	ctx = runtimeimage.RequestFor(ctx, r.Header.Get(api.RequesterHeader))
	if r.Header.Get(api.PreparedHeader) != "" {
		return runtimeimage.Prepare(ctx)
	}
	if r.Header.Get(api.ManagedHeader) != "" {
		return runtimeimage.Manage(ctx)
	}
	return ctx
}

// imageCreate is docker pull with fromImage and docker import without.
func (rt *Router) imageCreate(w http.ResponseWriter, r *router.Request) error {
	if r.Query.Get("fromImage") != "" {
		return rt.imagePull(w, r)
	}
	return rt.imageImport(w, r)
}

func (rt *Router) imagePull(w http.ResponseWriter, r *router.Request) error {
	ref, err := input.JoinTag(r.Query.Get("fromImage"), r.Query.Get("tag"))
	if err != nil {
		return err
	}

	progress := streaming.NewProgress(w, r.ExplainError)
	ctx := markManaged(r.Context(), r)
	err = rt.Backend.ImagePull(ctx, ref, r.Query.Get("platform"), r.Header.Get("X-Registry-Auth"), progress)
	return progress.Finish(err)
}

// imageImport reads a root file system from the URL in fromSrc, or from the body if fromSrc is "-".
func (rt *Router) imageImport(w http.ResponseWriter, r *router.Request) error {
	src := r.Query.Get("fromSrc")
	if src == "" {
		return apierror.Invalid("missing parameter: fromImage (to pull) or fromSrc (to import)")
	}

	ref := ""
	if repo := r.Query.Get("repo"); repo != "" {
		var err error
		if ref, err = input.JoinTag(repo, r.Query.Get("tag")); err != nil {
			return err
		}
	}

	progress := streaming.NewProgress(w, r.ExplainError)
	var in io.Reader = r.Body
	if src != "-" {
		remote, err := rt.Backend.ImageFetch(r.Context(), src, progress)
		if err != nil {
			return progress.Finish(err)
		}
		defer remote.Close()
		in = remote
	}
	err := rt.Backend.ImageImport(r.Context(), in, ref,
		r.Query["changes"], r.Query.Get("message"), r.Query.Get("platform"), progress)
	return progress.Finish(err)
}

// imageLoad reads a tar archive of any size and content type. Unless the client asks for progress, the response begins
// only once an image is loaded, because many clients read nothing but the status.
func (rt *Router) imageLoad(w http.ResponseWriter, r *router.Request) error {
	platform, err := platformParam(r, "platform")
	if err != nil {
		return err
	}
	progress := streaming.NewProgress(w, r.ExplainError)
	progress.Quiet = !r.Query.Has("quiet") || r.BoolParam("quiet")
	err = rt.Backend.ImageLoad(r.Context(), r.Body, platform, progress)
	if err != nil && apierror.Status(err) >= http.StatusInternalServerError {
		progress.Fail(err) // clients expect server errors in the stream, as docker sends them
		return nil
	}
	return progress.Finish(err)
}

// imageList lists this host's images.
func (rt *Router) imageList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	var images []image.Summary
	if r.Version.Since(42) && r.BoolParam("shared-size") {
		images, err = ListWithSharedSize(r.Context(), rt.Backend, r.BoolParam("all"), filter)
	} else {
		images, err = rt.Backend.ImageList(r.Context(), r.BoolParam("all"), filter)
	}
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, r.Version.Images(images, r.BoolParam("manifests")))
}

// Lister is the part of Backend that ListWithSharedSize needs.
type Lister interface {
	ImageList(ctx context.Context, all bool, f api.Filters) ([]image.Summary, error)
	// ImageShares returns, by image ID, how many bytes each image shares with others.
	ImageShares(ctx context.Context) (map[string]int64, error)
}

// ListWithSharedSize lists images with SharedSize filled in.
func ListWithSharedSize(ctx context.Context, lister Lister, all bool, filter api.Filters) ([]image.Summary, error) {
	list, err := lister.ImageList(ctx, all, filter)
	if err != nil {
		return nil, err
	}
	shares, err := lister.ImageShares(ctx)
	if err != nil {
		return nil, err
	}
	for i := range list {
		list[i].SharedSize = shares[list[i].ID]
	}
	return list, nil
}

// imageInspect answers 404 for a missing image, which makes compose pull it.
func (rt *Router) imageInspect(w http.ResponseWriter, r *router.Request) error {
	withManifests := r.Version.Since(48) && r.BoolParam("manifests")
	if withManifests && r.Query.Get("platform") != "" {
		return apierror.Invalid("conflicting options: manifests and platform options cannot both be set")
	}

	if err := rt.checkPlatform(r, "platform", r.Name); err != nil {
		return err
	}

	info, parent, err := rt.Backend.ImageWithParent(r.Context(), r.Name)
	if err != nil {
		return err
	}
	if !withManifests {
		info.Manifests = nil
	}

	info.RepoTags = router.OrEmpty(info.RepoTags)
	info.RepoDigests = router.OrEmpty(info.RepoDigests)
	out, err := r.Version.Image(info, parent)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, out)
}

func (rt *Router) imageHistory(w http.ResponseWriter, r *router.Request) error {
	if err := rt.checkPlatform(r, "platform", r.Name); err != nil {
		return err
	}
	list, err := rt.Backend.ImageHistory(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

// imageTag answers 201 without a body.
func (rt *Router) imageTag(w http.ResponseWriter, r *router.Request) error {
	target, err := input.JoinTag(r.Query.Get("repo"), r.Query.Get("tag"))
	if err != nil {
		return err
	}
	return r.RunDetached(w, http.StatusCreated, func(ctx context.Context) error {
		return rt.Backend.ImageTag(markManaged(ctx, r), r.Name, target)
	})
}

// imageRemove deletes untagged parents as well, unless noprune says otherwise.
func (rt *Router) imageRemove(w http.ResponseWriter, r *router.Request) error {
	if err := rt.checkPlatform(r, "platforms", r.Name); err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	list, err := rt.Backend.ImageRemove(ctx, r.Name, r.BoolParam("force"), !r.BoolParam("noprune"))
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

func (rt *Router) imagesPrune(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	report, err := rt.Backend.ImagesPrune(ctx, filter)
	if err != nil {
		return err
	}
	report.ImagesDeleted = router.OrEmpty(report.ImagesDeleted)
	return router.WriteJSON(w, http.StatusOK, report)
}
