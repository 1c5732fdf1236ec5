package engine_test

import (
	"context"
	"maps"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
)

// oneByteLayers gives each container a layer of one byte.
type oneByteLayers struct{ engine.Files }

func (oneByteLayers) Usage(context.Context, string) (int64, error) { return 1, nil }

// sizedImages counts the look-ups of each image.
type sizedImages struct {
	anyImage
	sizes   map[string]int64
	lookups map[string]int
}

func (s sizedImages) Image(_ context.Context, id string) (image.Image, error) {
	s.lookups[id]++
	size, exists := s.sizes[id]
	if !exists {
		return image.Image{}, errdefs.ErrNotFound
	}
	return image.Image{ID: id, Size: size}, nil
}

func TestListWithSizesLooksAnImageUpOnce(t *testing.T) {
	images := sizedImages{sizes: map[string]int64{"small": 10, "large": 500}, lookups: map[string]int{}}
	h := hosttest.New(t, memstore.New(), "a")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Files, cfg.Images = oneByteLayers{}, images })
	for name, imageID := range map[string]string{"web1": "small", "web2": "small", "db": "large", "old": "removed"} {
		h.AddContainer(t, name).EditSpec(func(s *container.Spec) { s.ImageID = imageID })
	}

	list, err := h.Engine.Inspector.ContainerList(t.Context(), api.ListOptions{All: true, Size: true})
	if err != nil {
		t.Fatal(err)
	}
	sizes := map[string]int64{}
	for _, c := range list {
		sizes[c.Names[0]] = c.SizeRootFs
	}
	if want := map[string]int64{"/web1": 11, "/web2": 11, "/db": 501, "/old": -1}; !maps.Equal(sizes, want) {
		t.Errorf("sizes %v, want %v", sizes, want)
	}
	if n := images.lookups["small"]; n != 1 {
		t.Errorf("the shared image was looked up %d times", n)
	}
}
