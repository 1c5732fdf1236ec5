package overview

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// findUnsafeRunc adds one note for all hosts whose runc has known escapes. It is no problem: all works, and on a distribution
// without an update the verdict would say nothing for years.
func findUnsafeRunc(hosts []Host, add func(api.Finding)) {
	var all []string
	byRelease := map[string][]string{}
	for _, h := range hosts {
		if h.Up() && h.Report != nil && h.Report.UnsafeRunc != "" {
			release := releaseOf(h.Report.UnsafeRunc)
			all, byRelease[release] = append(all, h.Name), append(byRelease[release], h.Name)
		}
	}
	if len(all) == 0 {
		return
	}

	var where []string
	for _, release := range slices.Sorted(maps.Keys(byRelease)) {
		where = append(where, release+" on "+list(byRelease[release]))
	}

	add(problem.UnsafeRunc.New("", api.Finding{
		Hosts: all, Advice: api.ReplaceRunc,
		Cause: "A malicious image or container could break out of runc " + strings.Join(where, ", and ") + ".",
	}))
}

// releaseOf returns the three numbers at the start of a version such as 1.1.5+ds1, or "". They are safe to show.
func releaseOf(version string) string {
	return regexp.MustCompile(`^\d{1,4}\.\d{1,4}\.\d{1,4}`).FindString(version)
}
