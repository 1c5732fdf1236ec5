package images

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/image"
)

// Members request images from each other. A worker gets only the images of its own tasks. To it, all others are missing.
var (
	callOffer  = rpc.Call[string, image.Offer]{Name: "stream/image", Callers: rpc.Members, Idempotent: true, MaxResponse: 64 << 10}
	streamBlob = rpc.Stream[blobRequest]{Name: "stream/image-blob", Callers: rpc.Members, Bulk: true}
)

// Handlers returns what members can ask.
func (i *Images) Handlers() rpc.Handlers {
	return rpc.Handlers{callOffer.Handle(i.serveOffer), streamBlob.Handle(i.serveBlob), callJoin.Handle(i.serveJoin)}
}

// confirmTimeout bounds the fresh read before a refusal. It is below offerTimeout.
const confirmTimeout = 2 * time.Second

type blobRequest struct {
	Digest digest.Digest `json:"digest"`
	Offset int64         `json:"offset,omitempty"`
}

func (i *Images) serveOffer(ctx context.Context, ref string) (image.Offer, error) {
	o, err := i.cfg.Exchange.Offer(ctx, ref)
	if err == nil && !i.mayHave(ctx, func(assigned string) bool { return sameName(assigned, ref) }) {
		return image.Offer{}, image.NotFound(ref)
	}
	return o, err
}

func (i *Images) serveBlob(ctx context.Context, r blobRequest) (io.ReadCloser, error) {
	if err := r.Digest.Validate(); err != nil {
		return nil, apierror.Invalid("digest %q: %v", r.Digest, err)
	}

	contains := func(assigned string) bool {
		parts, err := i.cfg.Exchange.Parts(ctx, assigned)
		return err == nil && slices.Contains(parts, r.Digest)
	}
	if !i.mayHave(ctx, contains) {
		return nil, errdefs.ErrNotFound.WithMessage("read blob " + r.Digest.String() + ": not found")
	}
	return i.cfg.Exchange.Blob(ctx, r.Digest, r.Offset)
}

// mayHave reports whether the caller may have any image, or has a task whose image matches.
func (i *Images) mayHave(ctx context.Context, matches func(ref string) bool) bool {
	caller := rpc.Peer(ctx)
	isManager := func(m cluster.Member) bool { return m.ID == caller && !m.IsWorker() }
	if caller == "" || slices.ContainsFunc(i.cfg.Members.Members(), isManager) {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	for _, fresh := range []bool{false, true} { // the caller may have heard of its task before this host
		if refs, err := i.cfg.Assigned(ctx, string(caller), fresh); err == nil && slices.ContainsFunc(refs, matches) {
			return true
		}
	}
	return false
}

func sameName(a, b string) bool {
	x, err := image.Normalize(a)
	y, _ := image.Normalize(b)
	return err == nil && x == y
}
