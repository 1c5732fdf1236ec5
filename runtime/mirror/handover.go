package mirror

import (
	"cmp"
	"context"
	"io"
)

// A version can be passed on from one Repository to another. SendChanges writes it, and Import reads it.

// SendChanges writes version n as a pass without the data of the blocks that it shares with version base.
func (r Repository) SendChanges(ctx context.Context, w io.Writer, n, base int) error {
	last, err := r.open(base)
	if err != nil {
		return err
	}

	err = r.send(ctx, w, n, func(is *row) bool {
		if !is.isBlock() {
			if is.Entry.Name != "" && is.Entry.Action != link {
				last.find(is.Path)
			}
			return false
		}
		was := last.block(is.Offset)
		return was != nil && was.Pack == is.Pack && was.At == is.At && was.Len == is.Len
	})
	return cmp.Or(last.close(), err)
}

// Import is Add for a pass from SendChanges. base is this repository's copy of the version that the changes are relative to. If the
// pass has all data, base can be any version with which it may share blocks.
func (r Repository) Import(from io.Reader, base int) (n int, err error) {
	key, err := r.key()
	if err != nil {
		return 0, err
	}
	return r.add(from, base, addOptions{rehashKey: &key})
}
