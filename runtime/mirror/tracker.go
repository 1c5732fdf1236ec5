package mirror

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sort"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/fswatch"
)

// The index of a pass is a temporary file with a row for each file and block, in the order of the walk. A Capture is the last pass,
// during which the directory's writers are paused.

const (
	// minTracked is the number of files from which tracking their changes is faster than visiting them all.
	minTracked = 2000
	// maxSelected bounds the memory for the files that are visited whether or not they change.
	maxSelected = 100_000
	// nearRows is how many rows of the index are read in sequence, before a search is faster.
	nearRows = 16
)

var (
	errInnerMount = errors.New("it contains a mount or a subvolume")
	errUnknownIDs = errors.New("the events of its file system do not name inodes")
)

// tracker finds out which paths may have changed since a pass began, so that a Capture need not visit the others. A path is unchanged if
//
//   - none of its names was created, removed or renamed,
//   - its file had no event, and is not open for writing, and
//   - its file has no other name. The first of several names carries the contents, and any rename can change which that is.
//
// Events name files by their inode numbers. A table on disk maps these to the rows of the pass's index.
type tracker struct {
	watcher *fswatch.Watcher
	root    inode
	mount   int   // the ID of the root's mount
	err     error // why the changes are unknown

	table *os.File // a tableRow for each file of the index, in the same order
	out   *bufio.Writer
	rows  int

	selected    selection // the paths that the Capture has to visit
	numSelected int
}

// tableRow has a file's inode number and the position of its row in the index.
type tableRow [tableRowSize]byte

// The byte offsets of a tableRow's fields, and its size.
const (
	inodeAt      = 0
	positionAt   = 8
	tableRowSize = 16
)

func (r *tableRow) inode() uint64   { return binary.NativeEndian.Uint64(r[inodeAt:]) }
func (r *tableRow) position() int64 { return int64(binary.NativeEndian.Uint64(r[positionAt:])) }

// TrackChanges makes each further pass watch for changes, if the directory has many files. That shortens Capture.Take.
func (s *Sender) TrackChanges() {
	if dir, err := os.Open(s.dir); err == nil {
		defer dir.Close()
		s.tracks = countFiles(dir, minTracked) >= minTracked
	}
}

// countFiles counts the entries below dir that can be read, up to limit.
func countFiles(dir *os.File, limit int) int {
	names, _ := dir.Readdirnames(limit)
	count := len(names)
	for _, name := range names {
		if count >= limit {
			break
		}
		if inner, err := openAt(dir, name, unix.O_DIRECTORY); err == nil {
			count += countFiles(inner, limit-count)
			_ = inner.Close() // it was only read
		}
	}
	return count
}

// startTracker must be called before the pass reads anything. A failure is left for changedPaths to report.
func startTracker(root *os.File, scratch string) *tracker {
	t := &tracker{}
	t.table, t.err = scratchFile(scratch)
	if t.err == nil {
		t.out = bufio.NewWriter(t.table)
		t.watcher, t.err = fswatch.Start(root)
	}
	if t.err == nil {
		t.err = checkNoMounts(root)
	}
	return t
}

func (t *tracker) close() {
	if t.watcher != nil {
		_, _ = t.watcher.Stop()
	}
	_ = t.table.Close() // its contents are no longer needed
}

// add records a file that the pass has described, and whose row begins at position. f is the file, or nil if the pass has found it
// unchanged without opening it.
func (t *tracker) add(f *os.File, e *entry, path string, position int64) {
	if t.err == nil {
		t.err = t.checkWatched(f, e, path)
	}
	if t.err != nil {
		return
	}

	// A stamp is a file's inode, size and times. The pass leaves it empty if the file could change and keep its times.
	lacksStamp := e.Action != keep && e.Stamp == stamp{}
	if lacksStamp || e.isHardLinked || e.kind() == unix.S_IFIFO { // a write to a FIFO changes its time, without an event
		t.selected.add(path)
		t.numSelected++
	}
	if t.numSelected > maxSelected {
		t.err = fmt.Errorf("over %d of its files are new or have hard links", maxSelected)
	}
	if e.Action == link {
		return // a further hard link has no row in the index
	}

	var r tableRow
	binary.NativeEndian.PutUint64(r[inodeAt:], e.inode.Ino)
	binary.NativeEndian.PutUint64(r[positionAt:], uint64(position))
	_, _ = t.out.Write(r[:]) // Flush reports an error
	t.rows++
}

// checkWatched returns an error if a file's changes would not be reported under its inode number.
func (t *tracker) checkWatched(f *os.File, e *entry, path string) error {
	mount := t.mount
	if f != nil {
		id, itsMount, err := fswatch.Identify(f)
		if err != nil {
			return err
		}
		if id != fswatch.FileID(e.inode.Ino) {
			return errUnknownIDs
		}
		mount = itsMount
	}

	if path == "." {
		t.root, t.mount = e.inode, mount
	}
	if mount != t.mount || e.inode.Dev != t.root.Dev {
		return errInnerMount
	}
	return nil
}

// changedPaths stops the tracking, and returns the paths that may have changed. Nothing may write to dir during the
// call. x is the index of the tracked pass.
func (t *tracker) changedPaths(dir string, x *index, openFiles OpenFiles) (*selection, error) {
	if t.err != nil {
		return nil, t.err
	}
	// List the open files first, so that a file that is closed meanwhile is either listed or reported by the watcher.
	open, openErr := openFiles()
	changes, watchErr := t.watcher.Stop()
	if err := cmp.Or(openErr, watchErr, t.checkRoot(dir), t.out.Flush()); err != nil {
		return nil, err
	}

	changedNames := map[fswatch.FileID][]string{}
	for changed := range changes.Entries {
		changedNames[changed.Dir] = append(changedNames[changed.Dir], changed.Name)
	}

	table := bufio.NewReaderSize(io.NewSectionReader(t.table, 0, int64(t.rows)*tableRowSize), bufferSize)
	var r tableRow
	for range t.rows {
		if _, err := io.ReadFull(table, r[:]); err != nil {
			return nil, err
		}
		id := fswatch.FileID(r.inode())
		names := changedNames[id]
		if len(names) == 0 && !changes.Files[id] && !open[r.inode()] {
			continue
		}

		if err := x.seek(r.position()); err != nil {
			return nil, err
		}
		t.selected.add(x.head.Path)
		for _, name := range names {
			// The name may now stand for another directory, so everything below it has to be visited.
			t.selected.add(x.head.Path + "/" + name).selectWhole()
		}
	}
	return &t.selected, nil
}

// checkRoot looks for the changes that cause no event in the directory: its replacement, and new mounts.
func (t *tracker) checkRoot(dir string) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	var st unix.Stat_t
	if err := unix.Fstat(fd(root), &st); err != nil {
		return err
	}
	if (inode{st.Dev, st.Ino}) != t.root {
		return errors.New("its directory was replaced")
	}
	return checkNoMounts(root)
}

// MayContainMount reports whether something is mounted below dir. It returns true if in doubt.
func MayContainMount(dir string) bool {
	root, err := os.Open(dir)
	if err != nil {
		return true
	}
	defer root.Close()
	return checkNoMounts(root) != nil
}

func checkNoMounts(root *os.File) error {
	resolved, err := os.Readlink(procPath(root))
	if err != nil {
		return err
	}

	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(resolved))
	for _, mount := range mounts {
		if mount.Mountpoint != resolved {
			return errInnerMount
		}
	}
	return err
}

// skipTo advances the index to where the row of a path is or would be, without reading all rows between.
func (t *tracker) skipTo(x *index, path string) (err error) {
	for range nearRows {
		if x.head == nil || !isBefore(x.head.Path, path) {
			return nil
		}
		x.pop()
	}

	first := sort.Search(t.rows, func(i int) bool {
		err = cmp.Or(err, t.seekToFile(x, i))
		return err != nil || !isBefore(x.head.Path, path)
	})
	return cmp.Or(err, t.seekToFile(x, min(first, t.rows-1)))
}

func (t *tracker) seekToFile(x *index, i int) error {
	var r tableRow
	if _, err := t.table.ReadAt(r[:], int64(i)*tableRowSize); err != nil {
		return err
	}
	return x.seek(r.position())
}
