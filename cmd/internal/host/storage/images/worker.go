package images

import (
	"context"
	"fmt"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// maxRoot bounds the size of a manifest or an index, in bytes.
const maxRoot = 8 << 20

// credible returns what counts of an offer for ref. Of another host that is a worker, that is only what a digest proves. If its
// tags or dates counted, it could have managers run its own image, or an older one.
func (i *Images) credible(o offer, ref string) (_ offer, ok bool) {
	if !i.doubts(o) {
		return o, true
	}

	root := ocispec.Descriptor{MediaType: o.Root.MediaType, Digest: o.Root.Digest, Size: o.Root.Size}
	known := slices.Contains([]string{
		ocispec.MediaTypeImageManifest, "application/vnd.docker.distribution.manifest.v2+json",
		ocispec.MediaTypeImageIndex, "application/vnd.docker.distribution.manifest.list.v2+json",
	}, root.MediaType)

	ok = known && root.Digest != "" && root.Digest == image.DigestOf(ref) && 0 < root.Size && root.Size <= maxRoot
	return offer{Offer: image.Offer{Root: root}, node: o.node}, ok
}

func (i *Images) doubts(o offer) bool {
	return o.node.IsWorker() && o.node.ID != i.cfg.Members.Self().ID
}

// onWorker tells how to run the image that a worker says it has under a tag. It returns "" if none has another than current.
func (i *Images) onWorker(ctx context.Context, tag, current string) string {
	all, _ := i.ask(ctx, tag)
	o, found := latest(slices.DeleteFunc(all, func(o offer) bool { return !i.doubts(o) || o.Root.Digest.Validate() != nil }))
	if !found || o.Root.Digest == image.DigestOf(current) {
		return ""
	}

	return fmt.Sprintf("\n%s has an image of that name, but a worker's tags count only on that host. "+
		"If you trust it, use the image %s@%s", o.node.Name, tag, o.Root.Digest)
}
