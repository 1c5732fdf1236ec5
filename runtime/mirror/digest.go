package mirror

import (
	"context"
	"crypto/sha256"
	"fmt"
)

// Digest returns a hash of a version's names, contents, owners, modes and attributes. Two versions of one repository have the same
// digest if they differ at most in their files' times. It reads no blocks.
func (r Repository) Digest(ctx context.Context, n int) ([]byte, error) {
	hash := sha256.New()
	err := r.each(ctx, n, func(is *row) error {
		if is.isBlock() {
			fmt.Fprintln(hash, is.Offset, is.Len, is.Hash, is.CRC)
			return nil
		}

		e := is.Entry
		fmt.Fprintf(hash, "%q %d %d %d %d %q %q\n", is.Path, e.Mode, e.UID, e.GID, e.Device, e.Target, e.Xattrs)
		if e.hasBlocks() {
			fmt.Fprintln(hash, e.Size)
		}
		return nil
	})
	return hash.Sum(nil), err
}
