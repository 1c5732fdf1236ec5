package images

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/runtime/image"
)

var errNoRegistry = errors.New("no such host")

// offlineStore is an image store that reaches no registry.
type offlineStore struct {
	taker
	hasImage          bool
	arrivesDuringPull bool // another pull stores the image while the registry is being asked
}

func (s *offlineStore) Pull(context.Context, string, string, *image.Auth, image.Progress) error {
	if s.arrivesDuringPull {
		s.hasImage = true
	}
	return errNoRegistry
}

func (s *offlineStore) Image(_ context.Context, ref string) (image.Image, error) {
	if !s.hasImage {
		return image.Image{}, image.NotFound(ref)
	}
	return image.Image{}, nil
}

func offlineImages(store *offlineStore, hosts *members) *Images {
	return New(Config{
		Log: slog.New(slog.DiscardHandler), Events: eventlog.New(), Needs: needed{},
		Store: store, Registries: store, Exchange: store, Members: hosts, Peers: hosts,
	})
}

// `minictl run` finds an image missing, and then pulls it. The prefetch can store the image at any time in between.
func TestPullOfImageThatHasArrived(t *testing.T) {
	t.Parallel()
	root := ocispec.Descriptor{Digest: digest.FromString("shop")}
	other := ocispec.Descriptor{Digest: digest.FromString("other")}
	pinned := "shop@" + root.Digest.String()

	for name, c := range map[string]struct {
		ref   string
		store offlineStore
		want  error
	}{
		"not yet":                     {ref: pinned},
		"before the pull":             {ref: pinned, store: offlineStore{hasImage: true}},
		"during the pull":             {ref: pinned, store: offlineStore{arrivesDuringPull: true}},
		"a local tag is not replaced": {ref: "shop:1", store: offlineStore{hasImage: true}, want: errNoRegistry},
	} {
		t.Run(name, func(t *testing.T) {
			c.store.gives = map[string]bool{"b": true}
			hosts := holding([]image.Offer{{Root: other}, {Root: root, Tagged: time.Unix(1, 0)}})

			err := offlineImages(&c.store, hosts).ImagePull(t.Context(), c.ref, "", "", image.Quiet{})
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestPullErrorNamesMembers(t *testing.T) {
	t.Parallel()
	root := ocispec.Descriptor{Digest: digest.FromString("shop")}

	// The transfer from b fails, c does not answer, and d is down.
	hosts := holding([]image.Offer{{}, {Root: root}, {}})
	hosts.list = append(hosts.list, cluster.Member{Node: cluster.Node{ID: "d", Name: "d"}})
	answer := hosts.stream
	hosts.stream = func(node cluster.NodeID, name, request string) (io.ReadCloser, error) {
		if node == "c" {
			return nil, context.DeadlineExceeded
		}
		return answer(node, name, request)
	}
	store := &offlineStore{}
	images := offlineImages(store, hosts)
	pull := func(ref string) error { return images.ImagePull(t.Context(), ref, "", "", image.Quiet{}) }

	err := pull("shop@" + root.Digest.String())
	for _, want := range []string{"no such host", "from b: unavailable", "cannot ask c for the image: ", "(down: d)"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want it to contain %q", err, want)
		}
	}

	if err := pull("shop@" + digest.FromString("unknown").String()); errdefs.IsDeadlineExceeded(err) {
		t.Errorf("a member that does not answer has changed the error's class: %v", err)
	}

	store.gives = map[string]bool{"b": true}
	if err := pull("shop@" + root.Digest.String()); err != nil {
		t.Errorf("b gives the image, but the pull fails: %v", err)
	}
}
