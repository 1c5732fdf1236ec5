// Package compat negotiates Engine API versions, and converts requests and responses between a client's version and the
// current types.
package compat

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// The range of API versions that the daemon accepts. It announces MaxVersion.
const (
	MinVersion = "1.24"
	MaxVersion = "1.51"
)

// Version is an API version. Versions compare numerically: 1.9 is older than 1.24.
type Version struct{ major, minor int }

// Negotiate returns the version by which to interpret a request. requested is the version in its path, or "" for the
// newest. The error texts are docker's.
func Negotiate(requested, userAgent string) (Version, error) {
	if requested == "" {
		requested = MaxVersion
	}
	v, err := parse(requested)
	if err != nil {
		return Version{}, err
	}

	if oldest, _ := parse(MinVersion); v.less(oldest) {
		return Version{}, apierror.Invalid("client version %s is too old. Minimum supported API version is %s, "+
			"please upgrade your client to a newer version", requested, MinVersion)
	}
	if newest, _ := parse(MaxVersion); newest.less(v) {
		return Version{}, apierror.Invalid("client version %s is too new. Maximum supported API version is %s", requested, MaxVersion)
	}

	// docker-compose 1 requests the daemon's newest version, but needs fields that API 1.45 removed.
	if strings.HasPrefix(userAgent, "docker-compose/1.") && v.Since(45) {
		return Version{1, 44}, nil
	}
	return v, nil
}

// Since reports whether v is 1.minor or newer.
func (v Version) Since(minor int) bool { return !v.less(Version{1, minor}) }

// String formats v as in "1.41".
func (v Version) String() string { return fmt.Sprintf("%d.%d", v.major, v.minor) }

func (v Version) less(o Version) bool {
	return v.major < o.major || (v.major == o.major && v.minor < o.minor)
}

func parse(s string) (Version, error) {
	before, after, _ := strings.Cut(s, ".")
	major, majorErr := strconv.Atoi(before)
	minor, minorErr := strconv.Atoi(after)
	if majorErr != nil || minorErr != nil {
		return Version{}, apierror.Invalid("invalid API version %q: must be formatted <major>.<minor>", s)
	}
	return Version{major, minor}, nil
}
