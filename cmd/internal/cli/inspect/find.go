package inspect

import "golang.org/x/sync/errgroup"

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
func (f Finder) all(refs []string) (results []result) {
	// Wait for a first success, so that a failed login or a daemon out of reach is not tried many times at once.
	for i, ref := range refs {
		results = append(results, f.Get.resultFor(ref))
		if results[i].err == nil {
			return append(results, f.together(refs[i+1:])...)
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

	for i, ref := range refs {
		if results[i].err != nil {
			results[i] = f.Get.resultFor(ref)
		}
	}
	return results
}
