package images

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/image"
)

// Names of the streams over which members request images from each other. A worker gets only the images of its own tasks. To
// it, all others are missing.
const (
	StreamImage = "image" // resolves a reference to an offer
	StreamBlob  = "image-blob"
)

// confirmTimeout bounds the fresh read before a refusal. It is below offerTimeout.
const confirmTimeout = 2 * time.Second

type blobRequest struct {
	Digest digest.Digest `json:"digest"`
	Offset int64         `json:"offset,omitempty"`
}

// ServeImage handles a member's StreamImage request.
func (i *Images) ServeImage(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
	var ref string
	if err := json.Unmarshal(request, &ref); err != nil {
		return nil, apierror.Invalid("read the name of an image: %v", err)
	}

	o, err := i.cfg.Exchange.Offer(ctx, ref)
	if err != nil {
		return nil, err
	}
	if !i.mayHave(ctx, func(assigned string) bool { return sameName(assigned, ref) }) {
		return nil, image.NotFound(ref)
	}

	r, w := io.Pipe()
	go func() { w.CloseWithError(json.NewEncoder(w).Encode(o)) }()
	return r, nil
}

// ServeBlob handles a member's StreamBlob request.
func (i *Images) ServeBlob(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
	var r blobRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, apierror.Invalid("read the digest of a blob: %v", err)
	}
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
	caller := i.cfg.Caller(ctx)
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
