package imagestore

import (
	"context"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/image"
)

// The labels of a tag's record from which its image.Requests are read.
const (
	// labelRequestedBy, followed by a stack's name, holds the date of that stack's request.
	labelRequestedBy = "minictl/requested-by/"
	// labelMade is set if the name does not come from a pull. labelRepoDigest cannot tell, because a push sets it too.
	labelMade = "minictl/made"
)

// requests returns who has asked for the record's image under its name.
func (r record) requests() (requests image.Requests) {
	switch {
	case r.Labels[labelStack] != "":
		requests.AddStack(r.Labels[labelStack], r.tagged())
	case r.managed():
	case r.Labels[labelMade] != "" || r.Labels[labelRepoDigest] == "":
		requests.Made = r.tagged()
	default:
		requests.Pulled = r.tagged()
	}

	for label, value := range r.Labels {
		if stack, isRequest := strings.CutPrefix(label, labelRequestedBy); isRequest {
			at, _ := time.Parse(time.RFC3339Nano, value) // a damaged date is no request
			requests.AddStack(stack, at)
		}
	}
	return requests
}

// recordRequests gives a new record the request of ctx, dated at. While a name keeps its image, the requests of old stay: several projects
// may pull one tag before any of them is deployed.
func (r record) recordRequests(ctx context.Context, old record, at time.Time) {
	if old.Target.Digest == r.Target.Digest {
		for label, value := range old.Labels {
			if strings.HasPrefix(label, labelRequestedBy) {
				r.Labels[label] = value
			}
		}
	}
	if stack := image.Requester(ctx); stack != "" {
		r.Labels[labelRequestedBy+stack] = at.Format(time.RFC3339Nano)
	}
}
