package overview

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/diskspace"
)

// withDisk gives a report a disk, of which some bytes are free.
func (f Report) withDisk(free, size uint64) Report {
	f.Disk = Capacity{Free: free, Size: size}
	f.DiskHealth = DiskHealth{Usage: diskspace.Usage{UsedBytes: size - free, FreeBytes: free}, Threshold: 95}
	return f
}

func TestFullDiskNamesTheLargestLog(t *testing.T) {
	const gib = 1 << 30
	for name, c := range map[string]struct {
		log        api.LogUsage
		says, cure string
	}{
		"no log":          {api.LogUsage{}, "are free.", "minictl system df"},
		"a small log":     {api.LogUsage{Container: "web", Size: 1 << 20, PathSize: 1 << 20}, "are free.", "minictl system df"},
		"one file":        {api.LogUsage{Container: "web", Size: gib, PathSize: gib}, "of web, takes " + bytes(gib) + ".", `' web)"`},
		"rotated":         {api.LogUsage{Container: "web", Size: gib, PathSize: 1, Active: true}, bytes(gib) + ".", "minictl system df -v"},
		"rotated, exited": {api.LogUsage{Container: "web", Size: gib}, bytes(gib) + ".", "minictl container prune"},
		"a worker's name": {api.LogUsage{Container: "-a;b", Size: gib, PathSize: gib}, bytes(gib) + ".", `' _a_b)"`},
	} {
		report := Report{Disk: Capacity{Size: 20 * gib}, LargestLog: c.log}.fromWorker(nil)
		if f := fullDisk(Host{Report: &report}); !strings.HasSuffix(f.Cause, c.says) || !strings.HasSuffix(f.Cure, c.cure) {
			t.Errorf("%s: %v", name, f)
		}
	}
}
