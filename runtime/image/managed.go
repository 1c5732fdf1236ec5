package image

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
)

// A stack is an application of several services, and each deploy makes a new version of it, which is called a release.
// A reference is pinned if it includes a digest, as in NAME:TAG@DIGEST.

// Name is one name of an image: a tag, a digest, or the ID of a dangling image.
type Name struct {
	Ref string `json:"ref"` // in docker's short form
	ID  string `json:"id"`
	// Digests are the manifest's and the registry's digest. A service may be pinned to either.
	Digests []digest.Digest `json:"digests"`
	Tagged  time.Time       `json:"-"`

	// Managed is set if the name was made for a service, and not for a user's own use. The host drops it when nothing needs it.
	Managed bool `json:"-"`
	// Prepared is set for a managed name that was made before its service exists, as by compose build. The host does
	// not drop such a name before it has been needed once.
	Prepared bool `json:"-"`
	// Stack names the stack that uses this managed tag in its current release.
	Stack string `json:"stack,omitempty"`
}

// Is reports whether a pinned reference means the name's image.
func (n Name) Is(ref string) bool { return slices.Contains(n.Digests, DigestOf(ref)) }

// Meant returns the names that match a reference by digest, tag or ID prefix.
func Meant(names []Name, ref string) (meant []Name) {
	tag, hex := TagOf(ref), strings.TrimPrefix(ref, "sha256:")
	for _, n := range names {
		if n.Is(ref) || DigestOf(ref) == "" && (n.Ref == tag || isHex(hex) && strings.HasPrefix(n.ID, "sha256:"+hex)) {
			meant = append(meant, n)
		}
	}
	return meant
}

// ReleaseTag is the image that a tag points to in a stack's current release.
type ReleaseTag struct {
	Ref   string `json:"ref"` // NAME:TAG@DIGEST
	Stack string `json:"stack"`
	// Since is when the tag was moved to this image. It is zero if no deploy has built or pulled the tag, and the stack
	// then has no right to move the tag.
	Since time.Time `json:"since,omitzero"`
	Built bool      `json:"built,omitempty"`
}

type managedKey struct{}

// Manage returns a context in which a pull or a tag creates a managed name; see Name.Managed. The context carries this
// flag through a request, as it does a containerd lease.
func Manage(ctx context.Context) context.Context { return context.WithValue(ctx, managedKey{}, true) }

// IsManaged reports whether ctx comes from Manage.
func IsManaged(ctx context.Context) bool { return ctx.Value(managedKey{}) != nil }

type preparedKey struct{}

// Prepare is like Manage, but the name is also Prepared.
func Prepare(ctx context.Context) context.Context {
	return context.WithValue(Manage(ctx), preparedKey{}, true)
}

// IsPrepared reports whether ctx comes from Prepare.
func IsPrepared(ctx context.Context) bool { return ctx.Value(preparedKey{}) != nil }

type pruneKey struct{}

// Prune marks removals after which the caller waits for a garbage collection itself.
func Prune(ctx context.Context) context.Context { return context.WithValue(ctx, pruneKey{}, true) }

// IsPrune reports whether ctx comes from Prune.
func IsPrune(ctx context.Context) bool { return ctx.Value(pruneKey{}) != nil }

const pendingTag = ":minictl-pending-"

// Pending returns the temporary name under which a deploy builds the new image for tag. The tag itself moves only when
// the release has succeeded. The argument deploy is a token that identifies the deploy. No service takes its image from
// such a name, and the name is always managed, whichever builder sets it.
func Pending(tag, deploy string) string {
	return Repository(tag) + pendingTag + ShortID(digest.FromString(deploy+TagOf(tag)).String())
}

// IsPending reports whether a name comes from Pending.
func IsPending(name string) bool { return strings.Contains(name, pendingTag) }

// Origin says how a pinned image has come into the cluster.
type Origin struct {
	Released bool `json:"released,omitempty"` // a stack's release has it
	Built    bool `json:"built,omitempty"`    // a deploy has built the image
}
