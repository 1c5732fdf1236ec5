package images

import (
	"context"
	"slices"
	"sync"
	"time"
)

// LastDate returns the latest date that a tag's next image would be compared with, or zero. Whoever sets the tag dates it after that,
// so that it is the newest whatever the clocks have said. Other hosts are asked only for an image that was made in the cluster: where
// a registry has the tag, the registry decides.
func (i *Images) LastDate(ctx context.Context, tag string, made bool) time.Time {
	if i.cfg.Members.Self().IsWorker() { // its tags count nowhere else
		return time.Time{}
	}

	last, pinned := i.cfg.Needs.Tag(ctx, tag)
	if !made {
		return last
	}

	dates := make([]time.Time, len(pinned)+1)
	var asking sync.WaitGroup
	for n, ref := range pinned {
		asking.Go(func() { dates[n] = firstStored(i.offers(ctx, ref)) })
	}
	if len(i.cfg.Members.Members()) > 1 { // the store knows this host's own
		newest, _ := latest(i.offers(ctx, tag))
		dates[len(pinned)] = newest.Tagged
	}

	asking.Wait()
	return slices.MaxFunc(append(dates, last), time.Time.Compare)
}

// firstStored returns the date of an image's oldest copy, or zero. Workers give none, and images may lack the label.
func firstStored(copies []offer) (first time.Time) {
	for _, c := range copies {
		if !c.Stored.IsZero() && (first.IsZero() || c.Stored.Before(first)) {
			first = c.Stored
		}
	}
	return first
}
