package worker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/moby/buildkit/client"
)

func TestCacheOfDeploysStaysFlat(t *testing.T) {
	at := func(minute, second int) time.Time { return time.Unix(int64(60*minute+second), 0) }
	packages := &client.UsageInfo{ID: "packages", CreatedAt: at(0, 1)}
	records := []*client.UsageInfo{
		packages,
		{ID: "mount", CreatedAt: at(0, 1), RecordType: client.UsageRecordTypeCacheMount},
		{ID: "by hand", CreatedAt: at(0, 30)},
		{ID: "other", CreatedAt: at(0, 41)},
	}

	builds := []deployed{{"other", at(0, 40), at(0, 42)}}
	for n := range 100 {
		packages.LastUsedAt = new(at(n, 2))
		records = append(records, &client.UsageInfo{ID: fmt.Sprint(n), CreatedAt: at(n, 1), LastUsedAt: new(at(n, 3))})

		var stale []string
		builds, stale = outdated(append(builds, deployed{"web", at(n, 0), at(n, 2)}), records)
		records = slices.DeleteFunc(records, func(r *client.UsageInfo) bool { return slices.Contains(stale, r.ID) })
	}

	var left []string
	for _, r := range records {
		left = append(left, r.ID)
	}
	if got := fmt.Sprint(left); got != "[packages mount by hand other 90 91 92 93 94 95 96 97 98 99]" || len(builds) > buildsCached+3 {
		t.Errorf("%s are left, and %d builds", got, len(builds))
	}
}

func TestCacheOfAConcurrentBuildStays(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	records := []*client.UsageInfo{{ID: "of web or api", CreatedAt: at(1)}}
	builds := []deployed{{"web", at(0), at(2)}, {"api", at(0), at(2)}}

	for _, c := range []struct {
		repository string
		wantStale  int
	}{{"web", 0}, {"api", 1}} {
		var stale []string
		for range buildsCached {
			start := 10 * len(builds)
			builds, stale = outdated(append(builds, deployed{c.repository, at(start), at(start + 2)}), records)
		}
		if len(stale) != c.wantStale {
			t.Errorf("after %d builds of %s, %q are stale", buildsCached, c.repository, stale)
		}
	}
}
