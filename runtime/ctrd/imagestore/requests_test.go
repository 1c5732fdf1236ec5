package imagestore_test

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"testing"

	"github.com/minictl/minictl/runtime/image"
)

func TestRequestsLastAsLongAsTheImage(t *testing.T) {
	r, ctx := newHost(t).start(t), t.Context()
	load := func(body string) {
		t.Helper()
		if _, err := r.Load(ctx, saved(t, tiny(t, runtime.GOARCH, []string{"db:stable"}, body)), "", image.Quiet{}); err != nil {
			t.Fatal(err)
		}
	}
	tag := func(ctx context.Context) {
		t.Helper()
		if err := r.Tag(ctx, "db:stable", "db:stable"); err != nil {
			t.Fatal(err)
		}
	}
	want := func(isByHand bool, stacks ...string) image.Requests {
		t.Helper()
		o, err := r.Offer(ctx, "db:stable")
		if err != nil || o.Requests.Made.IsZero() == isByHand || !slices.Equal(slices.Sorted(maps.Keys(o.Requests.Stacks)), stacks) {
			t.Fatalf("the requests are %+v, %v", o.Requests, err)
		}
		return o.Requests
	}

	load("1")
	byHand := want(true).Made
	tag(image.RequestFor(image.Manage(ctx), "acme"))
	if again := want(true, "acme").Made; !again.Equal(byHand) {
		t.Errorf("a stack has moved the user's request from %s to %s", byHand, again)
	}

	tag(image.RequestFor(image.Prepare(ctx), "shop")) // as compose build does
	want(false, "acme", "shop")
	load("2")
	want(true)
}
