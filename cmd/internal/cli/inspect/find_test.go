package inspect

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

func TestManyObjectsShareRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = time.Second
		get := func(ref string) (any, []byte, error) {
			wait.Sleep(t.Context(), roundTrip)
			return ref, nil, nil
		}
		var refs []string
		for i := range 1 + 2*maxLookups {
			refs = append(refs, fmt.Sprint("web", i))
		}

		var out strings.Builder
		start := time.Now()
		if err := Write(console.New(nil, &out, io.Discard), refs, "{{.}}", Concurrently(get)); err != nil {
			t.Fatal(err)
		}
		if got := strings.Fields(out.String()); !slices.Equal(got, refs) {
			t.Errorf("printed %v, want %v", got, refs)
		}
		if trips := time.Since(start) / roundTrip; trips != 3 {
			t.Errorf("%d round trips, want 3", trips)
		}
	})
}

func TestEachFailureIsExplained(t *testing.T) {
	get := func(ref string) (any, []byte, error) {
		if ref == "here" {
			return ref, nil, nil
		}
		return nil, nil, apierror.With(apierror.NotFound("no %s", ref), apierror.Detail{Hosts: []string{"host-of-" + ref}})
	}
	refs := []string{"here", "db", "web"}
	c := console.New(nil, io.Discard, io.Discard)
	c.Args = append([]string{"inspect"}, refs...)

	got := c.Explain(Write(c, refs, "{{.}}", Concurrently(get)))
	if want := "no db: run `minictl --node host-of-db inspect db`\nno web: run `minictl --node host-of-web inspect web`"; got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestMissesAreAskedForAlone(t *testing.T) {
	var askedAlone []string
	find := Finder{
		Get: func(ref string) (any, []byte, error) {
			askedAlone = append(askedAlone, ref)
			if strings.HasPrefix(ref, "missing") {
				return nil, nil, errors.New("no " + ref)
			}
			return ref, nil, nil
		},
		Concurrent: func(ref string) (any, []byte, error) {
			if !strings.HasPrefix(ref, "here") {
				return nil, nil, errors.New("not on this host")
			}
			return ref, nil, nil
		},
	}

	var out strings.Builder
	err := Write(console.New(nil, &out, io.Discard), []string{"missing1", "here1", "elsewhere", "here2", "missing2"}, "{{.}}", find)
	if want := "here1\nelsewhere\nhere2\n"; out.String() != want {
		t.Errorf("printed %q, want %q", out.String(), want)
	}
	if want := "no missing1\nno missing2"; err == nil || err.Error() != want {
		t.Errorf("error %v, want %q", err, want)
	}
	if want := []string{"missing1", "here1", "elsewhere", "missing2"}; !slices.Equal(askedAlone, want) {
		t.Errorf("asked alone for %v, want %v", askedAlone, want)
	}
}
