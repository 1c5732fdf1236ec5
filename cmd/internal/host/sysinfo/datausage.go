package sysinfo

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
)

// countedElsewhere matches the paths below the daemon's directory that hold images, containers with their logs, volumes and the
// build cache. Other rows of system df count these paths.
var countedElsewhere = []string{"containerd/*.content.*", "containerd/*.snapshotter.*/snapshots", "containers", "volumes"}

// statBlockSize is the unit of Stat_t.Blocks, in bytes.
const statBlockSize = 512

// DataUsage measures the daemon's directory, except for the paths in countedElsewhere.
func (sys *System) DataUsage(ctx context.Context) []api.DataUsage {
	copies := api.DataUsage{Type: "Volume Copies", Volumes: map[string]int64{}}
	own := api.DataUsage{Type: "Daemon"}
	seen := map[uint64]bool{} // hard-linked inodes, which count only once

	_ = fs.WalkDir(os.DirFS(sys.cfg.Root), ".", func(name string, entry fs.DirEntry, _ error) error {
		var st unix.Stat_t
		if entry == nil || unix.Lstat(filepath.Join(sys.cfg.Root, name), &st) != nil || seen[st.Ino] {
			return ctx.Err() // skip a file that has vanished or is already counted
		}
		if entry.IsDir() && isCountedElsewhere(name) {
			return fs.SkipDir
		}

		if !entry.IsDir() && st.Nlink > 1 {
			seen[st.Ino] = true
		}
		size := st.Blocks * statBlockSize
		path, isCopy := strings.CutPrefix(name, "copies/")
		if !isCopy {
			own.Size += size
			return ctx.Err()
		}

		copies.Size += size
		if volume, _, isRepository := strings.Cut(path, "@"); isRepository { // a volume's copies are in VOLUME@HASH
			copies.Volumes[volume] += size
		}
		return ctx.Err()
	})
	return []api.DataUsage{copies, own}
}

func isCountedElsewhere(name string) bool {
	return slices.ContainsFunc(countedElsewhere, func(pattern string) bool {
		matches, _ := filepath.Match(pattern, name) // the patterns are well-formed
		return matches
	})
}
