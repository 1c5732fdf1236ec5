package images

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/runtime/image"
)

// upstream is a registry with one image, or with none, in which case it refuses.
type upstream struct {
	Registries
	has   digest.Digest
	hangs bool
}

func (u upstream) Distribution(ctx context.Context, _ string, _ *image.Auth) (ocispec.Descriptor, []ocispec.Platform, error) {
	if u.hangs {
		<-ctx.Done()
	}
	if u.has == "" {
		return ocispec.Descriptor{}, nil, errors.New("rate limit")
	}
	return ocispec.Descriptor{Digest: u.has}, nil, nil
}

// holding returns a cluster with a host for each offer.
func holding(offers []image.Offer) *members {
	m := &members{stream: func(node cluster.NodeID, _, request string) (io.ReadCloser, error) {
		o := offers[node[0]-'a']
		if d := image.DigestOf(request); d != o.Root.Digest && (d != "" || o.Tagged.IsZero()) {
			return nil, errdefs.ErrNotFound
		}
		b, err := json.Marshal(o)
		return io.NopCloser(bytes.NewReader(b)), err
	}}
	for i := range offers {
		id := string(rune('a' + i))
		m.list = append(m.list, cluster.Member{Node: cluster.Node{ID: cluster.NodeID(id), Name: id}, State: cluster.Up})
	}
	return m
}

// A service gets the same image and the same warning, whether its client resolves the tag first or not.
func TestResolve(t *testing.T) {
	type hosts = []image.Offer
	v1, v2 := digest.FromString("1"), digest.FromString("2")
	copied := func(d digest.Digest, at int64) image.Offer {
		return image.Offer{Root: ocispec.Descriptor{Digest: d}, Stored: time.Unix(at, 0)}
	}
	pulled := func(d digest.Digest, at int64) image.Offer { o := copied(d, at); o.Tagged = o.Stored; return o }
	built := func(d digest.Digest, at int64) image.Offer { o := pulled(d, at); o.Local = true; return o }

	for name, c := range map[string]struct {
		tag        string
		registry   upstream
		hosts      hosts
		down, mute bool // the last host; a mute one counts as alive
		runs, want digest.Digest
		warning    string
	}{
		"moved in the registry":  {registry: upstream{has: v2}, hosts: hosts{pulled(v1, 1)}, runs: v1, want: v2},
		"built, and not pushed":  {registry: upstream{has: v1}, hosts: hosts{built(v2, 1)}, want: v1, warning: "push it"},
		"error, old pull":        {hosts: hosts{pulled(v1, 3), copied(v2, 2)}, runs: v2, want: v2, warning: "keeps"},
		"error, old build":       {hosts: hosts{built(v1, 1), copied(v2, 2)}, runs: v2, want: v2, warning: "keeps"},
		"error, no tag":          {hosts: hosts{copied(v2, 2)}, runs: v2, want: v2, warning: "rate limit"},
		"error, new service":     {hosts: hosts{pulled(v1, 1)}, want: v1, warning: "out of date"},
		"error, named registry":  {tag: "reg.example/app:1", hosts: hosts{built(v1, 1)}, want: v1, warning: "rate limit"},
		"no answer":              {registry: upstream{hangs: true}, hosts: hosts{pulled(v1, 1)}, want: v1, warning: "did not answer"},
		"nowhere":                {warning: "No host has it"},
		"unchanged build":        {hosts: hosts{built(v1, 1)}, runs: v1, want: v1},
		"rebuilt":                {hosts: hosts{built(v1, 1), built(v2, 2), copied(v1, 3)}, runs: v1, want: v2},
		"rebuilt after its loss": {hosts: hosts{built(v2, 2)}, runs: v1, want: v2, warning: "out of date"},
		"its builder is down":    {hosts: hosts{built(v1, 1), built(v2, 2)}, down: true, runs: v2, want: v2, warning: "keeps"},
		"its builder is mute":    {hosts: hosts{built(v1, 1), built(v2, 2)}, mute: true, runs: v2, want: v2, warning: "keeps"},
		"on an earlier release":  {hosts: hosts{built(v1, 1), {Root: ocispec.Descriptor{Digest: v2}}}, runs: v2, want: v2, warning: "keeps"},
		"pulled by hand":         {hosts: hosts{copied(v1, 1), pulled(v2, 2)}, runs: v1, want: v1, warning: "app:1@" + v2.String()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tag, current, m := cmp.Or(c.tag, "app:1"), "", holding(c.hosts)
				if c.runs != "" {
					current = tag + "@" + c.runs.String()
				}
				if c.down {
					m.list[len(m.list)-1].State = cluster.Down
				}
				answer := m.stream
				m.stream = func(node cluster.NodeID, name, request string) (io.ReadCloser, error) {
					if c.mute && node == m.list[len(m.list)-1].ID {
						return nil, errdefs.ErrUnavailable
					}
					return answer(node, name, request)
				}

				i := New(Config{
					Log: slog.New(slog.DiscardHandler), Registries: c.registry, Members: m, Peers: m,
					Needs: needed{current: "service web"},
				})

				sent := []string{tag}
				if found, err := i.DistributionInspect(t.Context(), tag, ""); err == nil {
					sent = append(sent, tag+"@"+found.Descriptor.Digest.String())
				} else if c.warning == "" {
					t.Errorf("the client would warn: %v", err)
				}

				for _, ref := range sent {
					got := i.Resolve(t.Context(), ref, current, "")
					if image.DigestOf(got.Ref) != c.want || !strings.Contains(got.Warning, c.warning) || c.warning == "" && got.Warning != "" {
						t.Errorf("%s: %+v, want %s and the warning %q", ref, got, c.want, c.warning)
					}
				}
			})
		})
	}
}

// needed are references that services need.
type needed map[string]string

func (n needed) Images(context.Context) (map[string]string, error) { return n, nil }

func (needed) Image(context.Context, image.Image) (bool, error) { return true, nil }

func (needed) Origin(context.Context, string) image.Origin { return image.Origin{} }

func (n needed) Tag(context.Context, string) (time.Time, []string) {
	return time.Time{}, slices.Collect(maps.Keys(n))
}

func TestLastDate(t *testing.T) {
	v1, v2 := digest.FromString("1"), digest.FromString("2")
	tagged := image.Offer{Root: ocispec.Descriptor{Digest: v1}, Tagged: time.Unix(5, 0)}
	copied := func(at int64) image.Offer {
		return image.Offer{Root: ocispec.Descriptor{Digest: v2}, Stored: time.Unix(at, 0)}
	}

	for name, c := range map[string]struct {
		hosts  []image.Offer
		pulled bool
		want   time.Time
	}{
		"a member's tag":                    {hosts: []image.Offer{copied(1), tagged}, want: time.Unix(5, 0)},
		"a service's image without its tag": {hosts: []image.Offer{copied(9), tagged, copied(7)}, want: time.Unix(7, 0)},
		"a lone host is not asked":          {hosts: []image.Offer{tagged}},
		"nor anybody for a pull":            {hosts: []image.Offer{copied(1), tagged}, pulled: true},
	} {
		m := holding(c.hosts)
		i := New(Config{Log: slog.New(slog.DiscardHandler), Members: m, Peers: m, Needs: needed{"app:1@" + v2.String(): "service web"}})
		if got := i.LastDate(t.Context(), "app:1", !c.pulled); !got.Equal(c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
