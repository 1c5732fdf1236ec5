package ctrd

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
)

// safeRunc are runc's first releases without any of the holes that escapes knows.
const safeRunc = "1.2.8, 1.3.3"

// release is a version's three numbers.
type release [3]int

// escapes are the known holes of a runc by which a container's process gets at the host. Distributions mend them without
// a new version, and say so in their package's changelog, which is read when it is needed.
func escapes(version string, changelog func() string) []string {
	var is release
	if n, _ := fmt.Sscanf(version, "%d.%d.%d", &is[0], &is[1], &is[2]); n < len(is) {
		return nil // somebody's own build
	}

	var open []string
	for _, hole := range []struct {
		cve    string
		mended []release // a release of each line that got it; later lines have had it from the start
	}{
		{"CVE-2024-21626", []release{{1, 1, 12}}},
		{"CVE-2025-31133", []release{{1, 2, 8}, {1, 3, 3}}},
		{"CVE-2025-52565", []release{{1, 2, 8}, {1, 3, 3}}},
		{"CVE-2025-52881", []release{{1, 2, 8}, {1, 3, 3}}},
	} {
		if !is.has(hole.mended) {
			open = append(open, hole.cve)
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

// has reports whether a release has what came with the first of each line in since.
func (r release) has(since []release) bool {
	for _, s := range since {
		if r[0] == s[0] && r[1] == s[1] {
			return r[2] >= s[2]
		}
	}
	last := since[len(since)-1]
	return r[0] > last[0] || r[0] == last[0] && r[1] > last[1]
}

// changelog is that of the distribution's package which a runc is from; "" when it is from none, or the host keeps none.
func changelog(ctx context.Context, path, says string) string {
	if text, err := exec.CommandContext(ctx, "rpm", "-q", "--changelog", "-f", path).Output(); err == nil {
		return string(text)
	}

	packed, err := os.ReadFile("/usr/share/doc/runc/changelog.Debian.gz")
	if err != nil {
		return ""
	}
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return ""
	}
	text, err := io.ReadAll(io.LimitReader(z, 1<<20))
	if err != nil || !ofPackage(says, string(text)) {
		return ""
	}
	return string(text)
}

// ofPackage reports whether what runc --version says names the version at the top of a Debian package's changelog,
// "runc (1.1.5+ds1-1+deb12u1) bookworm-security; urgency=high": another runc may stand before the package's in PATH.
func ofPackage(says, changelog string) bool {
	top := regexp.MustCompile(`^\S+ \((?:\d+:)?([^)]+)\)`).FindStringSubmatch(changelog)
	return top != nil && strings.Contains(says, top[1])
}
