package ctrd

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// safeRunc lists the first runc releases that fix every vulnerability known to the function escapes.
const safeRunc = "1.3.6, 1.4.3"

// limitedEscape is a flaw in runc that gives an image only limited write access to the host. runc rates it low.
const limitedEscape = "CVE-2026-41579"

// crunEscape is the same flaw in crun, which follows an image's symlink at /dev. safeCrun is the first release without it.
const (
	crunEscape = "CVE-2026-47766"
	safeCrun   = "1.28"
)

// release is a version: major, minor, patch, and the release candidate's number.
type release [4]int

// final is the candidate number of a final release, so that the release sorts after its candidates.
const final = math.MaxInt

// parseRelease reads a version such as 1.1.5+ds1, 1.5.0-rc.2 or 1.0.0~rc93.
func parseRelease(version string) (r release, ok bool) {
	_, err := fmt.Sscanf(version, "%d.%d.%d", &r[0], &r[1], &r[2])
	r[3] = final
	if candidate := regexp.MustCompile(`[-~]rc\.?(\d{1,4})`).FindStringSubmatch(version); candidate != nil {
		r[3], _ = strconv.Atoi(candidate[1]) // four digits at most
	}
	return r, err == nil
}

// escapes returns the CVEs of known container escapes in a runc version. Distributions backport fixes without changing
// the version, so CVEs that the package's changelog names count as fixed.
//
// Flaws in features that minictl never uses are left out: CVE-2026-119101 in checkpoints, and CVE-2026-151720 in tmpcopyup.
func escapes(version string, changelog func() string) []string {
	is, ok := parseRelease(version)
	if !ok {
		return nil // a custom build
	}

	var open []string
	for _, vuln := range []struct {
		cve   string
		fixed []release // the first fixed release of each branch; later branches were never affected
	}{
		{"CVE-2024-21626", []release{{1, 1, 12, final}}},
		{"CVE-2025-31133", []release{{1, 2, 8, final}, {1, 3, 3, final}, {1, 4, 0, 3}}},
		{"CVE-2025-52565", []release{{1, 2, 8, final}, {1, 3, 3, final}, {1, 4, 0, 3}}},
		{"CVE-2025-52881", []release{{1, 2, 8, final}, {1, 3, 3, final}, {1, 4, 0, 3}}},
		{limitedEscape, []release{{1, 3, 6, final}, {1, 4, 3, final}, {1, 5, 0, 3}}},
	} {
		if !is.has(vuln.fixed) {
			open = append(open, vuln.cve)
		}
	}

	if len(open) == 0 {
		return nil
	}

	text := changelog()
	var left []string
	for _, cve := range open {
		if !strings.Contains(text, cve) {
			left = append(left, cve)
		}
	}
	return left
}

// crunEscapes is escapes for crun, whose versions may have only two numbers.
//
// Flaws in features that minictl never uses are left out: CVE-2025-24965 in krun, and CVE-2026-30892 in the flag --user.
func crunEscapes(version string, changelog func() string) []string {
	is, ok := parseRelease(version + ".0") // a fourth number is ignored
	safe, _ := parseRelease(safeCrun + ".0")
	if !ok || is.has([]release{safe}) || strings.Contains(changelog(), crunEscape) {
		return nil
	}
	return []string{crunEscape}
}

// has reports whether r contains a fix, given the first fixed release of each branch.
func (r release) has(since []release) bool {
	for _, s := range since {
		if r[0] == s[0] && r[1] == s[1] {
			return slices.Compare(r[:], s[:]) >= 0
		}
	}
	last := since[len(since)-1]
	return r[0] > last[0] || r[0] == last[0] && r[1] > last[1]
}

// changelog returns the changelog of the distribution package that owns the runtime at path, or "" if there is none.
func changelog(ctx context.Context, name, path, versionOutput string) string {
	if text, err := exec.CommandContext(ctx, "rpm", "-q", "--changelog", "-f", path).Output(); err == nil {
		return string(text)
	}

	packed, err := os.ReadFile("/usr/share/doc/" + name + "/changelog.Debian.gz")
	if err != nil {
		return ""
	}
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return ""
	}
	text, err := io.ReadAll(io.LimitReader(z, 1<<20))
	packaged := path == "/usr/bin/crun" || fromPackage(versionOutput, string(text)) // crun does not print its package's version
	if err != nil || !packaged {
		return ""
	}
	return string(text)
}

// fromPackage reports whether the output of runc --version contains the version at the top of a Debian changelog, such
// as "runc (1.1.5+ds1-1+deb12u1) bookworm-security; urgency=high". Another runc may shadow the package's in PATH.
func fromPackage(versionOutput, changelog string) bool {
	top := regexp.MustCompile(`^\S+ \((?:\d+:)?([^)]+)\)`).FindStringSubmatch(changelog)
	return top != nil && strings.Contains(versionOutput, top[1])
}
