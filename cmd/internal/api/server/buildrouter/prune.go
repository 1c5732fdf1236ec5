package buildrouter

import (
	"cmp"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/build"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/runtime/image"
)

// buildPrune removes records from the build cache.
func (rt *Router) buildPrune(w http.ResponseWriter, r *router.Request) error {
	opts, canMatch, err := parsePruneOptions(r)
	if err != nil {
		return err
	}

	// On an external BuildKit, free nothing but do not fail: docker system prune calls this route.
	var report build.CachePruneReport
	if rt.Builder != nil && canMatch {
		ctx, cancel := r.DetachedContext()
		defer cancel()
		if report, err = rt.Builder.Prune(ctx, opts); err != nil {
			return err
		}
	}

	report.CachesDeleted = router.OrEmpty(report.CachesDeleted)
	return router.WriteJSON(w, http.StatusOK, report)
}

// parsePruneOptions reads the query, and reports whether any record of the cache can match its filters.
func parsePruneOptions(r *router.Request) (opts image.CachePrune, canMatch bool, err error) {
	opts.All = r.BoolParam("all")
	for key, size := range map[string]*int64{
		"keep-storage": &opts.Reserved, "reserved-space": &opts.Reserved,
		"max-used-space": &opts.MaxUsed, "min-free-space": &opts.MinFree,
	} {
		if text := r.Query.Get(key); text != "" {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < 0 {
				return opts, false, apierror.Invalid("invalid value %s for %q: must be a number of bytes", input.Quote(text), key)
			}
			*size = max(*size, n)
		}
	}

	filter, err := r.Filters()
	if err != nil {
		return opts, false, err
	}

	for key, values := range filter {
		for value := range values {
			if err := addCacheFilter(&opts, key, value); err != nil {
				return opts, false, err
			}
		}
	}
	// docker system prune may filter by label, but no record has one.
	return opts, len(filter["label"]) == 0, nil
}

// addCacheFilter translates one of docker's filters into BuildKit's syntax, and adds it to opts.
func addCacheFilter(opts *image.CachePrune, key, value string) error {
	switch key {
	case "label", "label!":
	case "until", "unused-for":
		t, err := filters.Until(value)
		opts.Unused = max(opts.Unused, time.Since(t))
		return err
	case "id":
		opts.Filters = append(opts.Filters, "id~="+strconv.Quote("^"+regexp.QuoteMeta(value)))
	case "type", "description", "parents":
		opts.Filters = append(opts.Filters, key+"=="+strconv.Quote(value))
	case "inuse", "shared", "private": // BuildKit asks only whether a record has these
		if isTrue, err := strconv.ParseBool(cmp.Or(value, "true")); err != nil || !isTrue {
			return apierror.Invalid("invalid filter %s: it takes only the value true", input.Quote(key+"="+value))
		}
		opts.Filters = append(opts.Filters, key)
	default:
		return apierror.Invalid("invalid filter %s: there are until, id, type, description, parents, inuse, shared and private",
			input.Quote(key))
	}
	return nil
}
