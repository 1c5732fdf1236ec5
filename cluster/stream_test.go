package cluster

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
)

// TestRemovedMemberIsCutOff: a stream from before the removal ends with it, and there is no other.
func TestRemovedMemberIsCutOff(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		streams := map[string]StreamFunc{
			"say": func(_ context.Context, q json.RawMessage) (io.ReadCloser, error) {
				return io.NopCloser(strings.NewReader(string(q))), nil
			},
			"wait": func(context.Context, json.RawMessage) (io.ReadCloser, error) {
				r, _ := io.Pipe()
				return r, nil
			},
		}

		a.Start(Handlers{Streams: streams})
		a.init(t)
		b.join(t, a)
		to := a.View.Self().ID
		for _, h := range []*host{a, b} {
			r, err := h.Peers.Stream(t.Context(), to, "say", "hello")
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(r); err != nil || string(got) != `"hello"` {
				t.Errorf("%s reads %q, %v", h.cfg.Name, got, err)
			}
			r.Close()
			if _, err := h.Peers.Stream(t.Context(), to, "sing", nil); !errdefs.IsNotImplemented(err) {
				t.Errorf("%s, no such stream: %v", h.cfg.Name, err)
			}
		}

		r, err := b.Peers.Stream(t.Context(), to, "wait", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if err := a.Membership.Remove(t.Context(), "b", true); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Read(make([]byte, 1)); !errdefs.IsPermissionDenied(err) && !errdefs.IsUnavailable(err) { // by which is cut first
			t.Errorf("the stream of a removed host: %v", err)
		}
		if _, err := b.Peers.Stream(t.Context(), to, "say", "hello"); err == nil {
			t.Error("a removed host was answered")
		}
	})
}
