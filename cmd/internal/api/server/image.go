package server

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/image"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
	rules "github.com/minictl/minictl/runtime/image"
)

// imageRoutes are images by name, tag, digest or ID. Names hold slashes, hence {name...}.
func (s *server) imageRoutes() []route {
	return []route{
		{"POST", "/images/create", s.imageCreate},
		{"POST", "/images/load", s.imageLoad},
		{"GET", "/images/json", s.imageList},
		{"GET", "/images/{name...}/json", s.imageInspect},
		{"POST", "/images/{name...}/tag", s.imageTag},
		{"DELETE", "/images/{name...}", s.imageRemove},
	}
}

// managed marks the context of a deploy's request.
func (c *call) managed(ctx context.Context) context.Context {
	if c.Header.Get(api.ManagedHeader) != "" {
		return rules.Manage(ctx)
	}
	return ctx
}

// imageCreate is docker pull with fromImage and docker import without.
func (s *server) imageCreate(w http.ResponseWriter, c *call) error {
	if from := c.text("fromImage"); from != "" {
		ref, err := joinTag(from, c.text("tag"))
		if err != nil {
			return err
		}
		p := streaming.NewProgress(w, s.message)
		return p.Finish(s.Image.ImagePull(c.managed(c.Context()), ref, c.text("platform"), c.Header.Get("X-Registry-Auth"), p))
	}

	src := c.text("fromSrc")
	if src == "" {
		return apierror.Invalid("missing parameter: fromImage (to pull) or fromSrc (to import)")
	}

	ref := ""
	if repo := c.text("repo"); repo != "" {
		var err error
		if ref, err = joinTag(repo, c.text("tag")); err != nil {
			return err
		}
	}

	p := streaming.NewProgress(w, s.message)
	var in io.Reader = c.Body
	if src != "-" {
		remote, err := s.Image.ImageFetch(c.Context(), src, p)
		if err != nil {
			return p.Finish(err)
		}
		defer remote.Close()
		in = remote
	}
	return p.Finish(s.Image.ImageImport(c.Context(), in, ref, c.query["changes"], c.text("message"), c.text("platform"), p))
}

// imageLoad reads a tar archive of any size and content type. Unless the client asks for progress, the response begins
// only once an image is loaded, because many clients read nothing but the status.
func (s *server) imageLoad(w http.ResponseWriter, c *call) error {
	platform, err := c.platform("platform")
	if err != nil {
		return err
	}
	p := streaming.NewProgress(w, s.message)
	p.Quiet = !c.query.Has("quiet") || c.flag("quiet")
	err = s.Image.ImageLoad(c.Context(), c.Body, platform, p)
	if err != nil && apierror.Status(err) >= http.StatusInternalServerError {
		p.Fail(err) // clients expect server errors in the stream, as docker sends them
		return nil
	}
	return p.Finish(err)
}

// imageList lists this host's images.
func (s *server) imageList(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}
	list := s.Image.ImageList
	if c.since(42) && c.flag("shared-size") {
		list = s.imagesWithShares
	}
	images, err := list(c.Context(), c.flag("all"), f)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, c.version.Images(images, c.flag("manifests")))
}

// imagesWithShares lists images with SharedSize filled in.
func (s *server) imagesWithShares(ctx context.Context, all bool, f api.Filters) ([]image.Summary, error) {
	list, err := s.Image.ImageList(ctx, all, f)
	if err != nil {
		return nil, err
	}
	shares, err := s.Image.ImageShares(ctx)
	if err != nil {
		return nil, err
	}
	for i := range list {
		list[i].SharedSize = shares[list[i].ID]
	}
	return list, nil
}

// imageInspect answers 404 for a missing image, which makes compose pull it.
func (s *server) imageInspect(w http.ResponseWriter, c *call) error {
	all := c.since(48) && c.flag("manifests")
	if all && c.text("platform") != "" {
		return apierror.Invalid("conflicting options: manifests and platform options cannot both be set")
	}

	if err := s.checkPlatform(c, "platform", c.name); err != nil {
		return err
	}

	info, parent, err := s.Image.ImageWithParent(c.Context(), c.name)
	if err != nil {
		return err
	}
	if !all {
		info.Manifests = nil
	}

	info.RepoTags, info.RepoDigests = orEmpty(info.RepoTags), orEmpty(info.RepoDigests)
	out, err := c.version.Image(info, parent)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, out)
}

// imageTag answers 201 without a body.
func (s *server) imageTag(w http.ResponseWriter, c *call) error {
	target, err := joinTag(c.text("repo"), c.text("tag"))
	if err != nil {
		return err
	}
	return c.do(w, http.StatusCreated, func(ctx context.Context) error { return s.Image.ImageTag(c.managed(ctx), c.name, target) })
}

// imageRemove deletes untagged parents as well, unless noprune says otherwise.
func (s *server) imageRemove(w http.ResponseWriter, c *call) error {
	if err := s.checkPlatform(c, "platforms", c.name); err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()
	list, err := s.Image.ImageRemove(ctx, c.name, c.flag("force"), !c.flag("noprune"))
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(list))
}

// joinTag builds a reference from a name and a tag or digest.
func joinTag(name, tag string) (string, error) {
	ref := name
	switch {
	case strings.Contains(tag, ":"):
		ref += "@" + tag
	case tag != "":
		ref += ":" + tag
	}
	if _, err := reference.ParseNormalizedNamed(ref); err != nil {
		return "", apierror.Invalid("invalid reference format: %s: %v", input.Quote(ref), err)
	}
	return ref, nil
}

// platform parses a JSON platform parameter. It returns "" if the parameter is absent.
func (c *call) platform(key string) (string, error) {
	switch given := c.query[key]; len(given) {
	case 0:
		return "", nil
	case 1:
		var p ocispec.Platform
		if err := json.Unmarshal([]byte(given[0]), &p); err != nil || p.OS == "" || p.Architecture == "" {
			return "", apierror.Invalid("invalid platform %s: want JSON with os and architecture", input.Quote(given[0]))
		}
		return platforms.FormatAll(p), nil
	}
	return "", apierror.Unsupported("more than one platform is not supported; images here have one")
}

// checkPlatform returns an error if the image does not match the platform in the parameter key.
func (s *server) checkPlatform(c *call, key, ref string) error {
	text, err := c.platform(key)
	if err != nil || text == "" {
		return err
	}

	want, err := platforms.Parse(text)
	if err != nil {
		return apierror.Invalid("invalid platform %s: %v", input.Quote(text), err)
	}

	info, _, err := s.Image.ImageWithParent(c.Context(), ref)
	if err != nil {
		return err
	}

	has := ocispec.Platform{OS: info.Os, Architecture: info.Architecture, Variant: info.Variant, OSVersion: info.OsVersion}
	if !platforms.Only(want).Match(has) {
		return apierror.NotFound("image with reference %s was found but its platform (%s) does not match the specified platform (%s)",
			ref, platforms.Format(has), platforms.Format(want))
	}
	return nil
}
