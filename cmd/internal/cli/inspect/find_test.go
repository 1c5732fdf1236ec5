package inspect

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestManyObjectsShareRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = time.Second
		get := func(ref string) (any, []byte, error) {
			time.Sleep(roundTrip)
			return ref, nil, nil
		}
		var refs []string
		for i := range 1 + 2*maxLookups {
			refs = append(refs, fmt.Sprint("web", i))
		}

		var out strings.Builder
		start := time.Now()
		if err := Write(&out, refs, "{{.}}", Concurrently(get)); err != nil {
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
	err := Write(&out, []string{"missing1", "here1", "elsewhere", "here2", "missing2"}, "{{.}}", find)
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
