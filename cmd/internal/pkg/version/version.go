// Package version names this build of minictl, by the git tag or commit that the go command records in the binary.
package version

import (
	"runtime/debug"
	"strings"
	"time"
)

// override is set by the linker: make VERSION=1.2.3.
var override string

// untagged begins the version of a build that knows no tag. Go counts those from 0.0.0, but they must replace release 0.1.0.
const untagged = "0.1.1-0"

// String returns the semantic version, such as 0.2.0 for the tag v0.2.0, or 0.2.1-0.20261225064500-90882fa1b2c3 after it.
func String() string {
	v := override
	if info, ok := debug.ReadBuildInfo(); ok && v == "" {
		v = info.Main.Version
	}
	return fromModule(v)
}

// Earliest returns a time before this build: a clock that shows less was never set. It is not the build's own date, which comes from
// a clock too.
func Earliest() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

func fromModule(v string) string {
	if v == "" || v == "(devel)" {
		return untagged + "+unknown"
	}
	if commit, ok := strings.CutPrefix(v, "v0.0.0-"); ok {
		return untagged + "." + commit
	}
	return strings.TrimPrefix(v, "v")
}
