package images

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/runtime/image"
)

// processors is a cluster in which b is arm64, and the others amd64.
type processors struct {
	*members
	joined []string // the hosts that were given an index
	index  []byte
	fails  bool // b does not know the call
}

func mixed(offers ...image.Offer) *processors {
	p := &processors{members: holding(offers)}
	for i := range p.list {
		p.list[i].Arch = "amd64"
	}
	p.list[1].Arch = "arm64"
	return p
}

func (p *processors) Self() cluster.Node { return p.list[0].Node }

func (p *processors) Send(ctx context.Context, node cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	if r.Name != callJoin.Name {
		return p.members.Send(ctx, node, r)
	}
	if p.fails && node == "b" {
		return nil, errdefs.ErrUnavailable
	}

	var req joinRequest
	err := json.Unmarshal(r.Body, &req)
	p.joined, p.index = append(p.joined, string(node)), req.Index
	return io.NopCloser(strings.NewReader("{}")), err
}

func builtFor(arch, version string, at int64) image.Offer {
	return image.Offer{
		Root: ocispec.Descriptor{Digest: digest.FromString(arch + version)}, Tagged: time.Unix(at, 0), Local: true,
		Platforms: []ocispec.Platform{{OS: "linux", Architecture: arch}},
	}
}

func TestTagOfSeveralProcessors(t *testing.T) {
	type hosts = []image.Offer
	amd, arm, newer := builtFor("amd64", "1", 1), builtFor("arm64", "1", 2), builtFor("amd64", "2", 3)
	pulled := arm
	pulled.Local, pulled.Tagged = false, time.Unix(0, 1)

	for name, c := range map[string]struct {
		hosts, want   hosts
		on            string
		worker, fails bool // b
	}{
		"each has built it":         {hosts: hosts{amd, arm}, want: hosts{amd, arm}, on: "ab"},
		"the newest of a processor": {hosts: hosts{amd, arm, newer}, want: hosts{newer, arm}, on: "cb"},
		"one has the other's":       {hosts: hosts{arm, arm}, want: hosts{arm}},
		"one has pulled it":         {hosts: hosts{amd, pulled}, want: hosts{amd}},
		"a worker's does not count": {hosts: hosts{amd, arm}, worker: true, want: hosts{amd}},
		"one fails the call":        {hosts: hosts{amd, arm}, fails: true, want: hosts{arm}},
	} {
		t.Run(name, func(t *testing.T) {
			p := mixed(c.hosts...)
			if p.fails = c.fails; c.worker {
				p.list[1].Role = cluster.Worker
			}

			i := New(Config{Log: slog.New(slog.DiscardHandler), Registries: upstream{}, Members: p, Peers: p, Needs: needed{}})
			r := i.Resolve(t.Context(), "app:1", "", "")
			if len(r.Platforms) != len(c.want) || (r.Warning != "") != c.fails || (r.Parts != "") != (c.on != "") {
				t.Errorf("%+v", r)
			}
			if c.on == "" {
				if image.DigestOf(r.Ref) != c.want[0].Root.Digest {
					t.Errorf("the service runs %s", r.Ref)
				}
				return
			}

			var index ocispec.Index
			same := func(d ocispec.Descriptor, o image.Offer) bool {
				return d.Digest == o.Root.Digest && d.Platform.Architecture == o.Platforms[0].Architecture
			}
			if err := json.Unmarshal(p.index, &index); err != nil || !slices.EqualFunc(index.Manifests, c.want, same) {
				t.Errorf("the index is %s: %v", p.index, err)
			}
			if image.DigestOf(r.Ref) != digest.FromBytes(p.index) || strings.Join(p.joined, "") != c.on {
				t.Errorf("the service runs %s, and %q have the index", r.Ref, p.joined)
			}

			p.joined = nil
			if j, err := i.ImageJoin(t.Context(), "app:1", "", true); err != nil || j.Ref != r.Ref || p.joined != nil {
				t.Errorf("a dry run: %+v, %v, and %q have got the index", j, err, p.joined)
			}

			p.fails = true // from now on the join fails
			for ref, current := range map[string]string{r.Ref: "", "app:1": r.Ref} {
				if again := i.Resolve(t.Context(), ref, current, ""); again.Ref != r.Ref {
					t.Errorf("%s has become %s", ref, again.Ref)
				}
			}
		})
	}
}

func TestTakesItsOwnProcessorsTag(t *testing.T) {
	own, theirs := builtFor("amd64", "1", 1), builtFor("arm64", "1", 2)
	p, store := mixed(image.Offer{}, theirs, own), &taker{gives: map[string]bool{"b": true, "c": true}}

	i := New(Config{Log: slog.New(slog.DiscardHandler), Store: store, Exchange: store, Members: p, Peers: p})
	if found, err := i.PullFromMembers(t.Context(), "app:1", nil); !found || len(store.taken) != 1 || store.taken[0][0] != 'c' {
		t.Errorf("%v, %v, tried %q", found, err, store.taken)
	}
}
