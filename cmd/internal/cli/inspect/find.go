package inspect

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// maxLookups is how many objects are asked for at once.
const maxLookups = 16

// Getter finds one object: as a Go value for templates, and as the daemon's own JSON.
type Getter func(ref string) (value any, raw []byte, err error)

// Finder finds the objects of one command. Those that Concurrent finds share their round trips to a distant daemon.
type Finder struct {
	// Get is called for one object at a time, since the console can explain only the failure of the latest request.
	Get Getter
	// Concurrent is safe for concurrent use. What it finds must be what Get would, but it may miss objects.
	Concurrent Getter
}

// Concurrently returns the Finder for a Getter that is safe for concurrent use.
func Concurrently(get Getter) Finder { return Finder{Get: get, Concurrent: get} }

// result is what a Getter has returned.
type result struct {
	value any
	raw   []byte
	err   error
}

func (get Getter) resultFor(ref string) result {
	value, raw, err := get(ref)
	return result{value, raw, err}
}

// all returns a result for each ref.
func (f Finder) all(c *console.Console, refs []string) []result {
	results := make([]result, len(refs))
	hasAskedTogether := false
	for i, ref := range refs {
		if hasAskedTogether && results[i].err == nil {
			continue
		}

		results[i] = f.Get.resultFor(ref)
		switch err := results[i].err; {
		case err == nil && !hasAskedTogether:
			// Only now, so that a failed login or a daemon out of reach is not tried many times at once.
			copy(results[i+1:], f.together(refs[i+1:]))
			hasAskedTogether = true
		case err != nil && len(refs) > 1 && !errors.Is(err, context.Canceled):
			results[i].err = errors.New(c.ExplainOne(err, refs, i))
		}
	}
	return results
}

func (f Finder) together(refs []string) []result {
	results := make([]result, len(refs))
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	for i, ref := range refs {
		lookups.Go(func() error {
			results[i] = f.Concurrent.resultFor(ref)
			return nil
		})
	}
	_ = lookups.Wait() // the results have the errors
	return results
}
