package api

import (
	"crypto/sha256"
	"encoding/hex"
	"path"
	"regexp"
	"strings"
)

// A project that is deployed from another machine gets a volume for each path of its folder that a service writes to, such as ./data.
// Docker compose never removes such a path, so the volume is removed only by its name.

// pathHash matches the end of such a volume's name.
var pathHash = regexp.MustCompile(`[_-][0-9a-f]{6}$`)

// StandsForPath reports whether a volume has a name that a deploy gives to one for a path of the project's folder.
//
// A manifest cannot tell: such a volume has none if it has started empty after a loss, or if an import has made it. Other names can match
// too, as shop_facade does, so a match must never be a reason to remove a volume.
func StandsForPath(project, volume string) bool {
	return strings.HasPrefix(volume, project+"_") && pathHash.MatchString(volume)
}

// DirectoryVolumeName returns the name of the volume through which a host's directory is copied. The name depends on the whole path,
// because a volume keeps the directory that it was created with.
func DirectoryVolumeName(project, dir string) string {
	return project + "_" + strings.TrimLeft(Slug(path.Base(dir), 40)+"-"+ShortHash(dir), "-")
}

// IsVolumeOfPath reports whether name is a DirectoryVolumeName, in any project, of source or of a directory around it.
func IsVolumeOfPath(name, source string) bool {
	for dir := path.Clean(source); dir != path.Dir(dir); dir = path.Dir(dir) {
		if strings.HasSuffix(name, DirectoryVolumeName("", dir)) {
			return true
		}
	}
	return false
}

// ShortHash returns six hexadecimal digits, which keep the names of different things apart.
func ShortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:3])
}

var notInNames = regexp.MustCompile(`[^a-zA-Z0-9_.-]+`)

// ReplaceInvalidInName puts a hyphen in place of each run of characters that an object's name cannot have.
func ReplaceInvalidInName(text string) string { return notInNames.ReplaceAllString(text, "-") }

// Slug returns the end of a path in the characters of a name, n of them at most.
func Slug(path string, n int) string {
	name := strings.TrimRight(ReplaceInvalidInName(path), "_.-")
	return strings.TrimLeft(name[max(0, len(name)-n):], "_.-")
}
