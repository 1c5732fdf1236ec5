package eventlog

import (
	"context"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/filters"
)

// Events is [Feed.Listen] as a channel, which is closed when ctx ends or the until time has come.
func (f *Feed) Events(ctx context.Context, since, until string, want filters.Set) (<-chan events.Message, error) {
	send, err := f.Listen(since, until, want)
	if err != nil {
		return nil, err
	}

	out := make(chan events.Message)
	go func() {
		defer close(out)
		send(ctx, out)
	}()
	return out, nil
}
