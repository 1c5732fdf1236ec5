package deploy

import (
	"context"
	"fmt"
	"sync"

	"github.com/containerd/errdefs"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"
)

// inspect returns an image of the daemon that the client talks to, or nil if the daemon lacks the image. Images that
// exist are cached.
func (r *imageResolver) inspect(ctx context.Context, ref string) (*mobyimage.InspectResponse, error) {
	if img := r.stack.images[fullRef(ref)]; img != nil {
		return img, nil
	}

	resp, err := r.client.ImageInspect(ctx, ref, client.ImageInspectWithManifests(true))
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	r.stack.images[fullRef(ref)] = &resp.InspectResponse
	return &resp.InspectResponse, nil
}

// inspectNew inspects an image that was just built or pulled, and so must exist. It first empties the cache, which the
// new image may have made stale.
func (r *imageResolver) inspectNew(ctx context.Context, ref string) (*mobyimage.InspectResponse, error) {
	clear(r.stack.images)
	img, err := r.inspect(ctx, ref)
	if err == nil && img == nil {
		err = fmt.Errorf("image %s was removed meanwhile", ref)
	}
	return img, err
}

// inspectAll inspects images concurrently, and adds them to the cache that inspect uses.
func (d *deployer) inspectAll(ctx context.Context, refs []string, cache map[string]*mobyimage.InspectResponse) {
	results := map[string]*client.ImageInspectResult{}
	var wg sync.WaitGroup
	for _, ref := range refs {
		ref = fullRef(ref)
		isKnown := cache[ref] != nil || results[ref] != nil
		if ref == "" || isKnown {
			continue
		}

		result := new(client.ImageInspectResult)
		results[ref] = result
		wg.Go(func() {
			// After an error the image is not cached, so inspect asks again and reports the error.
			*result, _ = d.client.ImageInspect(ctx, ref, client.ImageInspectWithManifests(true))
		})
	}

	wg.Wait()
	for ref, result := range results {
		if result.ID != "" {
			cache[ref] = &result.InspectResponse
		}
	}
}
