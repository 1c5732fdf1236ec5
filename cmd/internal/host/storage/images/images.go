// Package images implements docker's image commands: listing, pulling from registries and cluster members, pushing,
// loading, saving and building.
package images

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/moby/moby/api/types/events"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/runtime/image"
)

// Store keeps this host's images.
type Store interface {
	Images(ctx context.Context) ([]image.Image, error)
	Image(ctx context.Context, ref string) (image.Image, error)
	Names(ctx context.Context) ([]image.Name, error)
	Tag(ctx context.Context, ref, target string) error
	RemoveImage(ctx context.Context, ref string, force bool, inUse func(id string) []image.User) ([]image.Removed, error)
	Layers(ctx context.Context, img image.Image) ([]image.Layer, error)
	TotalSize(ctx context.Context) (int64, error)
}

// Archives reads and writes images as files.
type Archives interface {
	// Load returns the names of the loaded images, or the IDs of unnamed ones. On error it returns those loaded so far.
	Load(ctx context.Context, r io.Reader, platform string, p image.Progress) (loaded []string, err error)
	Import(ctx context.Context, r io.Reader, ref string, changes []string, message, platform string, p image.Progress) (string, error)
	Save(ctx context.Context, refs []string, w io.Writer) error
}

// Registries talks to image registries.
type Registries interface {
	Pull(ctx context.Context, ref, platform string, auth *image.Auth, p image.Progress) error
	PullAll(ctx context.Context, repository, platform string, auth *image.Auth, p image.Progress) error
	DropUnfinishedPulls(ctx context.Context) error
	Push(ctx context.Context, ref string, all bool, auth *image.Auth, p image.Progress) error
	Login(ctx context.Context, auth image.Auth) (token string, err error)
	Distribution(ctx context.Context, ref string, auth *image.Auth) (ocispec.Descriptor, []ocispec.Platform, error)
	Manifests(ctx context.Context, ref string, auth *image.Auth) (digest.Digest, []ocispec.Descriptor, error)
	DeclaredVolumes(ctx context.Context, ref string, auth *image.Auth) []string
}

// Exchange transfers images between cluster members.
type Exchange interface {
	Offer(ctx context.Context, ref string) (image.Offer, error)
	// Parts returns the digests of the blobs that a host may ask for when it pulls ref.
	Parts(ctx context.Context, ref string) ([]digest.Digest, error)
	Blob(ctx context.Context, d digest.Digest, offset int64) (io.ReadCloser, error)
	PullFrom(ctx context.Context, ref string, from image.Source, p image.Progress) error
}

// Builder makes images out of Dockerfiles.
type Builder interface {
	Build(ctx context.Context, o image.Build, tar io.Reader, p image.Progress) (id string, err error)
}

// Members knows this host and the other members.
type Members interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Needs knows which images services, releases and deploys need.
type Needs interface {
	// Image reports whether one is needed now. It fails if that cannot be found out.
	Image(ctx context.Context, img image.Image) (needed bool, err error)
	// Images returns the needed references as far as this host knows them, each with one who needs it: "service web".
	Images(ctx context.Context) (map[string]string, error)
	Origin(ctx context.Context, ref string) image.Origin
	// Tag returns the latest date that services and releases have for a tag, and the images that services have pinned it to.
	Tag(ctx context.Context, tag string) (last time.Time, pinned []string)
}

// Config holds the dependencies of [Images].
type Config struct {
	Log    *slog.Logger
	Events *eventlog.Feed
	Dir    string // where build contexts are spooled

	Store      Store
	Archives   Archives
	Uploads    Uploads
	Registries Registries
	Exchange   Exchange
	Builder    Builder
	Members    Members
	Peers      rpc.Sender
	Needs      Needs

	// Assigned returns the references of a node's tasks that have not ended. fresh asks the leader.
	Assigned func(ctx context.Context, node string, fresh bool) ([]string, error)
	// Users returns the containers, running or not, made from an image.
	Users func(id string) []image.User
	// Hosts resolves what a build's --add-host entries mean on this host, such as host-gateway.
	Hosts func(entries []string) ([]string, error)
}

// Images implements the API's back ends of images, registries and builds.
type Images struct{ cfg Config }

// New returns the back end of a host's images.
func New(cfg Config) *Images { return &Images{cfg} }

// publish publishes an image event. For an unnamed image, name is its ID.
func (i *Images) publish(id, name string, labels map[string]string, action events.Action) {
	attrs := map[string]string{}
	maps.Copy(attrs, labels)
	attrs["name"] = name
	i.cfg.Events.Publish(events.Message{Type: events.ImageEventType, Action: action, Actor: events.Actor{ID: id, Attributes: attrs}})
}

// publishFor looks up the local image ref and publishes an event for it.
func (i *Images) publishFor(ctx context.Context, ref, name string, action events.Action) {
	img, err := i.cfg.Store.Image(ctx, ref)
	if err != nil {
		return // removed concurrently, which has its own event
	}
	i.publish(img.ID, name, img.Config.Config.Labels, action)
}
