package imagestore_test

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/image"
)

// Whatever happens to managed names, the images that a user has brought stay, and no others.
func TestManagedNames(t *testing.T) {
	r, ctx := newHost(t).start(t), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	load := func(name, body string) image.Image {
		t.Helper()
		_, err := r.Load(ctx, saved(t, tiny(t, runtime.GOARCH, []string{name}, body)), "", image.Quiet{})
		must(err)
		img, err := r.Image(ctx, name)
		must(err)
		return img
	}
	follow := func(img image.Image) {
		t.Helper()
		must(r.SetReleaseTag(ctx, image.ReleaseTag{Ref: "web:latest@" + img.Target.Digest.String(), Stack: "shop", Since: time.Unix(9, 0), Built: true}))
		if o, err := r.Offer(ctx, "web"); err != nil || o.Root.Digest != img.Target.Digest || !o.Local || o.Tagged.Unix() != 9 {
			t.Errorf("the tag is offered as %+v, %v", o, err)
		}
	}
	names := func() []image.Name {
		t.Helper()
		all, err := r.Names(ctx)
		must(err)
		return all
	}

	displaced := load("web:latest", "by hand")
	if len(names()) > 0 {
		t.Error("a user's name is managed")
	}
	must(r.Tag(ctx, "web", image.Pending("web", "0")))

	first, second := load(image.Pending("web", "1"), "1"), load(image.Pending("web", "2"), "2")
	for _, n := range names() {
		must(r.Untag(ctx, n))
	}
	follow(first)
	follow(second)
	follow(first)
	if got := shown(t, r); len(got) != 3 || got[first.ID] != "web:latest" || got[second.ID] != "" {
		t.Errorf("the images are %v", got)
	}

	read := names()
	must(r.Tag(ctx, "web", "web")) // the user takes the name
	for _, n := range read {
		_, err := r.Drop(ctx, n, func() (bool, error) { return true, nil })
		must(err)
	}

	got := shown(t, r)
	if _, kept := got[displaced.ID]; !kept || len(got) != 2 || got[first.ID] != "web:latest" {
		t.Errorf("the images are %v", got)
	}
	if _, layers := stored(t, r); layers != 2 || slices.ContainsFunc(names(), func(n image.Name) bool { return strings.Contains(n.Ref, "web") }) {
		t.Errorf("%d layers are left, and the names %v", layers, names())
	}
}

func TestTagFollowsOneFromTheFuture(t *testing.T) {
	r, ctx, future := newHost(t).start(t), t.Context(), time.Now().AddDate(5, 0, 0)
	load := func(body string) image.Image {
		t.Helper()
		if _, err := r.Load(ctx, saved(t, tiny(t, runtime.GOARCH, []string{"web:latest"}, body)), "", image.Quiet{}); err != nil {
			t.Fatal(err)
		}
		img, err := r.Image(ctx, "web")
		if err != nil {
			t.Fatal(err)
		}
		return img
	}

	if err := r.SetReleaseTag(ctx, image.ReleaseTag{Ref: "web:latest@" + load("old").Target.Digest.String(), Since: future, Built: true}); err != nil {
		t.Fatal(err)
	}
	img := load("new")
	if o, err := r.Offer(ctx, "web"); err != nil || !o.Tagged.After(future) || !img.Tagged.After(future) {
		t.Errorf("the new image passes for the older: tagged %v, offered as of %v, %v", img.Tagged, o.Tagged, err)
	}
}

// An image that follows a tag from the future must count as the newer also where it is known only by its digest.
func TestCopyKeepsDateFromTheFuture(t *testing.T) {
	a, b := newHost(t).start(t), newHost(t).start(t)
	ctx, future := t.Context(), time.Now().AddDate(5, 0, 0)
	a.DateAfter(func(context.Context, string, bool) time.Time { return future })
	if _, err := a.Load(ctx, saved(t, tiny(t, runtime.GOARCH, []string{"web:latest"}, "new")), "", image.Quiet{}); err != nil {
		t.Fatal(err)
	}

	o, err := a.Offer(ctx, "web")
	if err != nil || !o.Tagged.After(future) {
		t.Fatalf("tagged at %v, %v", o.Tagged, err)
	}

	pinned := "web@" + o.Root.Digest.String()
	if err := b.PullFrom(ctx, pinned, image.Source{Root: o.Root, Stored: o.Stored, Open: a.Blob}, image.Quiet{}); err != nil {
		t.Fatal(err)
	}
	if o, err := b.Offer(ctx, pinned); err != nil || !o.Stored.After(future) {
		t.Errorf("the copy is of %v, %v", o.Stored, err)
	}
}
