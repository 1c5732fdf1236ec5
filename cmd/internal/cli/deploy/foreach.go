package deploy

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// maxTransfers is how many uploads, copies into volumes or pulls a deploy has under way at once.
const maxTransfers = 4

// forEach calls work for all items in order, with up to limit calls under way. The first error cancels the others, and is returned.
func forEach[T any](ctx context.Context, items []T, limit int, work func(context.Context, T) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(limit)
	for _, item := range items {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return work(ctx, item)
		})
	}
	return g.Wait()
}
