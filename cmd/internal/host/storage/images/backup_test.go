package images

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/image/bundle"
)

// A backup has only the architectures that the lost hosts ran. That part must not pass for the whole image on new hosts of another kind.
func TestRestoreOnAnotherArchitecture(t *testing.T) {
	own, other := platforms.DefaultSpec(), ocispec.Platform{OS: "linux", Architecture: "s390x"}
	for name, c := range map[string]struct {
		exists    []ocispec.Platform
		saved     ocispec.Platform
		member    string
		isSkipped bool
	}{
		"the same":             {exists: []ocispec.Platform{own, other}, saved: own},
		"only the registry":    {exists: []ocispec.Platform{own, other}, saved: other, isSkipped: true},
		"a member needs it":    {exists: []ocispec.Platform{own, other}, saved: other, member: "s390x"},
		"no other part exists": {exists: []ocispec.Platform{other}, saved: other},
	} {
		hosts := &members{list: []cluster.Member{{Node: cluster.Node{Arch: c.member}}}}
		i := New(Config{Log: slog.New(slog.DiscardHandler), Members: hosts})
		saved := bundle.Image{Platforms: c.exists, Manifests: []ocispec.Descriptor{{Platform: &c.saved}}}
		if got := i.needsOtherArchitecture(saved); got != c.isSkipped {
			t.Errorf("%s: skipped is %t", name, got)
		}
	}
}

// blobHosts are the members a and b. Each has the images one and two, whose only layers are their names.
type blobHosts struct {
	members
	Needs
	manifests map[string]string // by image
	blobs     map[cluster.NodeID]map[digest.Digest]string
}

func describeBlob(blob string) ocispec.Descriptor {
	return ocispec.Descriptor{Digest: digest.FromString(blob), Size: int64(len(blob))}
}

func newBlobHosts(t *testing.T) *blobHosts {
	t.Helper()
	h := &blobHosts{manifests: map[string]string{}, blobs: map[cluster.NodeID]map[digest.Digest]string{}}
	blobs := map[digest.Digest]string{}
	for _, name := range []string{"one", "two"} {
		manifest, err := json.Marshal(ocispec.Manifest{Config: describeBlob("{}"), Layers: []ocispec.Descriptor{describeBlob(name)}})
		if err != nil {
			t.Fatal(err)
		}
		h.manifests[name+":1"] = string(manifest)
		for _, blob := range []string{name, "{}", string(manifest)} {
			blobs[digest.FromString(blob)] = blob
		}
	}
	for _, id := range []cluster.NodeID{"a", "b"} {
		h.list = append(h.list, cluster.Member{Node: cluster.Node{ID: id, Name: string(id)}, State: cluster.Up})
		h.blobs[id] = maps.Clone(blobs)
	}
	return h
}

func (*blobHosts) Origin(context.Context, string) image.Origin { return image.Origin{} }

func (h *blobHosts) Send(_ context.Context, node cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	if r.Name == callOffer.Name {
		offer, err := json.Marshal(image.Offer{Root: describeBlob(h.manifests[strings.Trim(string(r.Body), `"`)])})
		return io.NopCloser(bytes.NewReader(offer)), err
	}

	var req blobRequest
	if err := json.Unmarshal(r.Body, &req); err != nil {
		return nil, err
	}
	blob, exists := h.blobs[node][req.Digest]
	if !exists {
		return nil, errdefs.ErrNotFound
	}
	return io.NopCloser(strings.NewReader(blob)), nil
}

func TestUnreadableBlobCostsOnlyItsImage(t *testing.T) {
	layer := digest.FromString("one")
	for name, damage := range map[string]func(blobs map[digest.Digest]string){
		"missing":   func(blobs map[digest.Digest]string) { delete(blobs, layer) },
		"truncated": func(blobs map[digest.Digest]string) { blobs[layer] = "o" },
		"changed":   func(blobs map[digest.Digest]string) { blobs[layer] = "eno" },
	} {
		hosts := newBlobHosts(t)
		wantSaved := func(want ...string) {
			t.Helper()
			builder := New(Config{Log: slog.New(slog.DiscardHandler), Members: hosts, Peers: hosts, Needs: hosts}).NewBundle()
			var archive bytes.Buffer
			err := errors.Join(builder.Add(t.Context(), "one:1"), builder.Add(t.Context(), "two:1"), builder.Write(t.Context(), &archive))
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			files, err := locateBlobs(io.NewSectionReader(bytes.NewReader(archive.Bytes()), 0, int64(archive.Len())))
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}

			var layers []string
			for _, saved := range builder.Images() {
				content, _ := io.ReadAll(files[digest.FromString(strings.TrimSuffix(saved.Ref, ":1")).Encoded()])
				layers = append(layers, string(content))
			}
			if !slices.Equal(layers, want) {
				t.Errorf("%s: the archive's images have the layers %q, want %q", name, layers, want)
			}
			if isNamed := builder.Unreadable()["one:1"] != nil; isNamed == slices.Contains(want, "one") {
				t.Errorf("%s: the unreadable images are %v", name, builder.Unreadable())
			}
		}

		damage(hosts.blobs["a"])
		wantSaved("one", "two")
		damage(hosts.blobs["b"])
		wantSaved("two")
	}
}
