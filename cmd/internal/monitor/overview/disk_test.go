package overview

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/diskspace"
)

// withDisk gives a report a disk, of which some bytes are free.
func (f Report) withDisk(free, size uint64) Report {
	f.Disk = Capacity{Free: free, Size: size}
	f.DiskHealth = DiskHealth{Usage: diskspace.Usage{UsedBytes: size - free, FreeBytes: free}, Threshold: 95}
	return f
}

func TestFullDiskNamesItsLargestUser(t *testing.T) {
	const gib = 1 << 30
	log := func(name string, usage api.LogUsage) DiskUsers {
		return DiskUsers{Largest: DiskUser{Kind: DiskUserLog, Name: name, Size: usage.Size, Log: usage}}
	}
	large := func(kind DiskUserKind, name string, unknown int64) DiskUsers {
		return DiskUsers{Largest: DiskUser{Kind: kind, Name: name, Size: gib}, Unknown: unknown}
	}
	for name, c := range map[string]struct {
		users          DiskUsers
		headline, cure string
	}{
		"not measured":    {DiskUsers{}, "nearly full", "minictl system df"},
		"a small log":     {log("web", api.LogUsage{Size: 1 << 20, PathSize: 1 << 20}), "nearly full", "minictl system df"},
		"one file":        {log("web", api.LogUsage{Size: gib, PathSize: gib}), bytes(gib) + " in the log of web", `' web)"`},
		"rotated":         {log("web", api.LogUsage{Size: gib, PathSize: 1, Active: true}), "log of web", "minictl system df -v"},
		"rotated, exited": {log("web", api.LogUsage{Size: gib}), "log of web", "minictl container prune"},
		"a worker's name": {log("-a;b", api.LogUsage{Size: gib, PathSize: gib}), "b", `' _a_b)"`},
		"a volume":        {large(DiskUserVolume, "hog", gib/2), "in volume hog", "minictl system df -v"},
		"copies":          {large(DiskUserCopies, "hog", 0), "in the copies of volume hog", "minictl volume copies hog"},
		"other files":     {large(DiskUserVolume, "hog", 2*gib), "other files", "minictl system df -v"},
	} {
		report := Report{Disk: Capacity{Size: 20 * gib}, DiskUsers: c.users}.fromWorker(nil)
		if f := fullDisk(Host{Report: &report}); !strings.HasSuffix(f.Headline, c.headline) || !strings.HasSuffix(f.Cure, c.cure) {
			t.Errorf("%s: %v", name, f)
		}
	}
}

func TestDiskUsersAreMeasuredInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var measurements atomic.Int64
		reporter := &Reporter{ListDiskUsers: func(context.Context) []DiskUser {
			measurements.Add(1)
			time.Sleep(time.Second) //nolint:forbidigo // virtual time
			return []DiskUser{{Kind: DiskUserLog, Name: "shop", Size: 9}, {Kind: DiskUserVolume, Name: "hog", Size: 900}}
		}}
		want := func(free uint64, largest string, count int64) {
			t.Helper()
			got := reporter.diskUsers(t.Context(), Report{}.withDisk(free, 1000).DiskHealth)
			if got.Largest.Name != largest || measurements.Load() != count {
				t.Errorf("with %d bytes free: %+v after %d measurements", free, got, measurements.Load())
			}
			time.Sleep(time.Minute) //nolint:forbidigo // virtual time
		}

		want(500, "", 0)
		want(40, "", 1)
		want(39, "hog", 1)
		want(0, "hog", 2)
		want(0, "hog", 2)
		want(0, "hog", 3)
	})
}
