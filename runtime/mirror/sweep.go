package mirror

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// Each version in a Repository has a tree file, which lists its files and says where their blocks are. The blocks' data
// is in pack files, which versions share. So a pack file can outlive the version that has written it.

const pageSize = 4096

// Sweep removes the versions that are not in keep, and frees the blocks that no kept version uses. It is safe to
// interrupt at any point.
func (r Repository) Sweep(ctx context.Context, keep []int) error {
	if len(keep) == 0 {
		return os.RemoveAll(string(r))
	}

	trees, err := r.numbers(treeExt)
	for _, n := range trees {
		if !slices.Contains(keep, n) {
			err = errors.Join(err, os.Remove(r.path(n, treeExt)))
		}
	}
	if err != nil {
		return err
	}

	used, err := r.used(ctx, keep)
	if err != nil {
		return err
	}

	packs, err := r.numbers(packExt)
	for _, n := range packs {
		err = errors.Join(err, r.trim(n, used[n]))
	}
	return err
}

// used returns the sorted byte ranges that the versions refer to, by pack number. It skips a version with a damaged
// summary, which cannot be restored and must not make the repository grow forever.
func (r Repository) used(ctx context.Context, versions []int) (map[int][]archive.Extent, error) {
	used := map[int][]archive.Extent{}
	for _, n := range versions {
		summary, err := r.Summary(ctx, n)

		// After a transient I/O error the version may still be intact, so its blocks must not be freed.
		_, isIOError := errors.AsType[*fs.PathError](err)
		mayBeTransient := isIOError && !errors.Is(err, fs.ErrNotExist)
		if mayBeTransient || ctx.Err() != nil {
			return nil, cmp.Or(ctx.Err(), err)
		}

		// Merge the ranges after each version, so that those which versions share do not pile up in memory.
		for pack, parts := range summary.Used {
			parts = append(parts, used[pack]...)
			slices.SortFunc(parts, func(a, b archive.Extent) int { return cmp.Compare(a.Start, b.Start) })
			used[pack] = nil
			for _, e := range parts {
				used[pack] = extend(used[pack], e)
			}
		}
	}
	return used, nil
}

// extend appends e to all, or merges e into the last extent if e begins inside that extent or at its end.
func extend(all []archive.Extent, e archive.Extent) []archive.Extent {
	if i := len(all) - 1; i >= 0 && all[i].Start <= e.Start && e.Start <= all[i].End {
		all[i].End = max(all[i].End, e.End)
		return all
	}
	return append(all, e)
}

// trim frees the unused ranges of a pack file. It punches holes, so that the used blocks keep their offsets.
func (r Repository) trim(pack int, used []archive.Extent) error {
	if len(used) == 0 {
		return os.Remove(r.path(pack, packExt))
	}

	f, err := os.OpenFile(r.path(pack, packExt), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	var end int64
	for _, e := range used {
		// Only the whole pages between two used ranges can be freed. On a file system without holes (EOPNOTSUPP), they
		// stay allocated.
		holeStart := (end + pageSize - 1) / pageSize * pageSize
		holeEnd := e.Start / pageSize * pageSize
		if err := punch(f, holeStart, holeEnd); err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
		end = e.End
	}

	if st, err := f.Stat(); err != nil || st.Size() <= end {
		return err
	}
	return f.Truncate(end)
}
