package images

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// Where hosts of several processors have each built or loaded a tag, it means all of their images. They are joined under an index, as a
// registry would keep them. So a service still has one digest, and each host takes its own part.

// callJoin has a host keep an index beside its part of it, as if it had pulled that part through the index.
var callJoin = rpc.Call[joinRequest, struct{}]{Name: "image/join", Callers: rpc.Managers, Idempotent: true}

type joinRequest struct {
	Tag   string `json:"tag"`
	Index []byte `json:"index"`
}

// joinTimeout bounds the hosts' answers. They have all layers, but may check them.
const joinTimeout = time.Minute

// meaning returns what a tag means in the cluster: the image that got it last, and with it those of the other processors.
func meaning(all []offer) (offer, bool) {
	newest, held := latest(all)

	own := map[string][]offer{}
	for _, o := range all {
		if o.isFor(o.node.Arch) {
			own[o.node.Arch] = append(own[o.node.Arch], o)
		}
	}

	var parts []offer
	for _, arch := range slices.Sorted(maps.Keys(own)) {
		if o, _ := latest(own[arch]); o.Local && len(o.Platforms) == 1 {
			parts = append(parts, o)
		}
	}
	if len(parts) < 2 || !slices.ContainsFunc(parts, func(o offer) bool { return o.Root.Digest == newest.Root.Digest }) {
		return newest, held
	}

	joined := offer{Offer: image.Offer{Root: describeIndex(indexOf(parts)), Tagged: newest.Tagged, Local: true}, node: newest.node, parts: parts}
	for _, o := range parts {
		joined.Platforms = append(joined.Platforms, o.Platforms...)
		joined.Requests.Add(o.Requests)
	}
	return joined, true
}

// isFor reports whether hosts with a processor can run the image, as far as both are known.
func (o offer) isFor(arch string) bool {
	return arch == "" || len(o.Platforms) == 0 || slices.ContainsFunc(o.Platforms, func(p ocispec.Platform) bool { return image.Processor(p) == arch })
}

// indexOf returns the same bytes for the same images, on whichever host.
func indexOf(parts []offer) []byte {
	index := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex}
	for _, o := range parts {
		index.Manifests = append(index.Manifests, ocispec.Descriptor{
			MediaType: o.Root.MediaType, Digest: o.Root.Digest, Size: o.Root.Size, Platform: &o.Platforms[0],
		})
	}

	b, _ := json.Marshal(index) // plain data
	return b
}

func describeIndex(index []byte) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: ocispec.MediaTypeImageIndex, Digest: digest.FromBytes(index), Size: int64(len(index))}
}

// join makes the index of an offer exist, on the hosts of its parts. For any other offer it does nothing.
func (i *Images) join(ctx context.Context, tag string, o offer) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()

	for _, part := range o.parts {
		if _, err := callJoin.Do(ctx, i.cfg.Peers, part.node.ID, joinRequest{tag, indexOf(o.parts)}); err != nil {
			return fmt.Errorf("join the image %s of %s with those of other architectures: %w", tag, part.node.Name, err)
		}
	}
	return nil
}

func (i *Images) serveJoin(ctx context.Context, r joinRequest) (struct{}, error) {
	root := describeIndex(r.Index)
	open := func(_ context.Context, blob digest.Digest, offset int64) (io.ReadCloser, error) {
		if blob != root.Digest {
			return nil, errdefs.ErrNotFound.WithMessage("it was removed meanwhile")
		}
		return io.NopCloser(bytes.NewReader(r.Index[min(offset, root.Size):])), nil
	}

	from := image.Source{Name: "the cluster", Root: root, Open: open}
	return struct{}{}, i.cfg.Exchange.PullFrom(ctx, r.Tag+"@"+root.Digest.String(), from, image.Quiet{})
}

// describeParts says which image each processor gets. Nothing proves that they are one version, so it names those that have not changed
// since the service got its present image, current.
func (i *Images) describeParts(ctx context.Context, tag string, o offer, current string) string {
	var since time.Time
	if pins(current, tag) && image.DigestOf(current) != o.Root.Digest {
		since = firstStored(i.offers(ctx, current))
	}

	var each, stale []string
	for _, part := range o.parts {
		each = append(each, fmt.Sprintf("for %s from %s (%s)", part.node.Arch, part.node.Name, part.Tagged.UTC().Format(time.RFC3339)))
		if part.Tagged.Before(since) {
			stale = append(stale, part.node.Name)
		}
	}

	text := fmt.Sprintf("%s has an image for each architecture: %s", tag, strings.Join(each, ", "))
	if len(stale) > 0 && len(stale) < len(o.parts) {
		text += fmt.Sprintf(". That of %s has not changed: if the others are a new version, build it there too", strings.Join(stale, ", "))
	}
	return text
}

// ImageJoin pins a tag that hosts of several processors have built or loaded. For any other it returns nothing. current is the reference
// that the service has now, if any.
func (i *Images) ImageJoin(ctx context.Context, ref, current string, dryRun bool) (api.JoinedImage, error) {
	if _, err := image.ParseName(ref); err != nil {
		return api.JoinedImage{}, err
	}

	tag := image.TagOf(ref)
	o, _ := meaning(i.offers(ctx, tag))
	if len(o.parts) == 0 {
		return api.JoinedImage{}, nil
	}

	out := api.JoinedImage{Ref: tag + "@" + o.Root.Digest.String(), Tagged: o.Tagged, Requests: o.Requests}
	out.Note = i.describeParts(ctx, tag, o, current)
	if dryRun {
		return out, nil
	}
	return out, i.join(ctx, tag, o)
}

// Platforms returns those of a pinned image, as far as a host tells. Its registry is asked only where hosts differ.
func (i *Images) Platforms(ctx context.Context, ref, registryAuth string) []ocispec.Platform {
	if image.DigestOf(ref) == "" {
		return nil
	}
	if o, err := i.cfg.Exchange.Offer(ctx, ref); err == nil {
		return o.Platforms
	}
	if all := i.offers(ctx, ref); len(all) > 0 && len(all[0].Platforms) > 0 {
		return all[0].Platforms
	}

	self := i.cfg.Members.Self()
	if !slices.ContainsFunc(i.cfg.Members.Members(), func(m cluster.Member) bool { return !m.Witness && cmp.Or(m.Arch, self.Arch) != self.Arch }) {
		return nil
	}

	found, _ := i.askRegistry(ctx, ref, registryAuth) // a host that cannot pull it says why
	return found.Platforms
}
