package server

import (
	"context"
	"net/http"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// diskRoutes measure disk space and free it.
func (s *server) diskRoutes() []route {
	return []route{
		{"GET", "/system/df", s.systemDisk},
		{"POST", "/containers/prune", s.containersPrune},
		{"POST", "/images/prune", s.imagesPrune},
		{"POST", "/build/prune", s.buildPrune},
		{"GET", "/images/{name...}/history", s.imageHistory},
	}
}

// diskUsage is the response of GET /system/df up to API 1.51. moby's types have only the newer form.
type diskUsage struct {
	LayersSize int64
	Images     []image.Summary
	Containers []container.Summary
	Volumes    []volume.Volume
	BuildCache []build.CacheRecord
}

// systemDisk reports the disk usage of the requested object types, or of all types by default.
func (s *server) systemDisk(w http.ResponseWriter, c *call) error {
	kinds := map[string]bool{}
	for _, k := range c.query["type"] {
		switch k {
		case "container", "image", "volume", "build-cache":
			kinds[k] = true
		default:
			return apierror.Invalid("unknown object type: %s", input.Clip(k))
		}
	}

	wanted := func(kind string) bool { return len(kinds) == 0 || kinds[kind] }
	du, err := s.measure(c.Context(), wanted)
	if err != nil {
		return err
	}
	if wanted("build-cache") {
		du.BuildCache = s.buildCache(w, c)
	}

	out := struct {
		diskUsage
		Images []compat.ImageSummary
	}{diskUsage: du}
	if du.Images != nil {
		out.Images = c.version.Images(du.Images, c.flag("manifests"))
	}
	return writeJSON(w, http.StatusOK, out)
}

// measure leaves the kinds that are not wanted nil, which clients tell from empty.
func (s *server) measure(ctx context.Context, wanted func(kind string) bool) (du diskUsage, err error) {
	if wanted("image") {
		if du.LayersSize, err = s.Image.LayersSize(ctx); err != nil {
			return du, err
		}
		if du.Images, err = s.imagesWithShares(ctx, false, nil); err != nil {
			return du, err
		}
	}

	if wanted("container") {
		if du.Containers, err = s.Container.ContainerList(ctx, api.ListOptions{All: true, Size: true}); err != nil {
			return du, err
		}
	}
	if wanted("volume") {
		du.Volumes, err = s.Volume.VolumeUsage(ctx)
		du.Volumes = orEmpty(du.Volumes)
	}
	return du, err
}

func (s *server) containersPrune(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()
	report, err := s.Container.ContainersPrune(ctx, f)
	if err != nil {
		return err
	}
	report.ContainersDeleted = orEmpty(report.ContainersDeleted)
	return writeJSON(w, http.StatusOK, report)
}

func (s *server) imagesPrune(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()
	report, err := s.Image.ImagesPrune(ctx, f)
	if err != nil {
		return err
	}
	report.ImagesDeleted = orEmpty(report.ImagesDeleted)
	return writeJSON(w, http.StatusOK, report)
}

func (s *server) imageHistory(w http.ResponseWriter, c *call) error {
	if err := s.checkPlatform(c, "platform", c.name); err != nil {
		return err
	}
	list, err := s.Image.ImageHistory(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty[image.HistoryResponseItem](list))
}
