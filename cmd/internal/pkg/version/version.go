// Package version names and orders the builds of minictl.
//
// A version is the release's number with the time and hash of the commit, such as 0.2.0+20261225064500.90882fa1b2c3. Git's tags play no
// part, so a commit has the same version in every clone and in a source archive.
package version

import (
	"cmp"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

// Number is the latest release. Raise it in the commit that makes the next one.
const Number = "0.5.0"

const (
	timeLayout = "20060102150405"
	hashLength = 12
)

// override is set by the linker: make VERSION=1.2.3.
var override string

// commitStamp is UNIXTIME.HASH, followed by ".dirty" if there are uncommitted changes. In a clone, cmd/build has the linker set it.
// In a source archive, git has replaced the placeholder, as .gitattributes asks.
var commitStamp = "$Format:%ct.%H$"

// String returns the semantic version of this build. It is Number alone if the commit is unknown.
func String() string {
	if override != "" {
		return strings.TrimPrefix(override, "v")
	}
	if v, ok := fromStamp(commitStamp); ok {
		return v
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		return fromModule(info.Main.Version)
	}
	return Number
}

// Compare orders two versions by the rules of semantic versions, and then by their commits' times. An invalid version precedes all
// valid ones. Commits of the same second, as a rebase makes them, compare as equal, because their hashes say nothing about their order.
func Compare(a, b string) int {
	return cmp.Or(semver.Compare("v"+a, "v"+b), commitTime(a).Compare(commitTime(b)))
}

// Earliest returns a time before this build: a clock that shows less was never set. It is not the build's own date, which comes from
// a clock too.
func Earliest() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

func fromStamp(stamp string) (string, bool) {
	stamp, dirty := strings.CutSuffix(stamp, ".dirty")
	unixTime, hash, _ := strings.Cut(stamp, ".")
	seconds, err := strconv.ParseInt(unixTime, 10, 64)
	if err != nil {
		return "", false
	}
	return format(time.Unix(seconds, 0), hash, dirty), true
}

// fromModule takes the commit from the pseudo-version that a plain go build or go install records.
func fromModule(v string) string {
	committed, err := module.PseudoVersionTime(v)
	if err != nil {
		return Number
	}
	hash, _ := module.PseudoVersionRev(v) // v has just been parsed
	return format(committed, hash, semver.Build(v) == "+dirty")
}

func format(committed time.Time, hash string, dirty bool) string {
	v := Number + "+" + committed.UTC().Format(timeLayout) + "." + hash[:min(len(hash), hashLength)]
	if dirty {
		v += ".dirty"
	}
	return v
}

// commitTime returns the time in a version's build metadata, or the zero time if there is none.
func commitTime(v string) time.Time {
	_, metadata, _ := strings.Cut(v, "+")
	digits, _, _ := strings.Cut(metadata, ".")
	committed, _ := time.Parse(timeLayout, digits)
	return committed
}
