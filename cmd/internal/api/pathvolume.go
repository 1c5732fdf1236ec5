package api

import (
	"regexp"
	"strings"
)

// A project that is deployed from another machine gets a volume for each path of its folder that a service writes to, such as ./data.
// Docker compose never removes such a path, so the volume is removed only by its name.

// LabelFilling marks a volume that a deploy has filled from a path of the project's folder. It records, as JSON, what the path held.
const LabelFilling = "io.minictl.deploy.filling"

// pathHash matches the end of such a volume's name.
var pathHash = regexp.MustCompile(`[_-][0-9a-f]{6}$`)

// StandsForPath reports whether a volume has a name that a deploy gives to one for a path of the project's folder.
func StandsForPath(project, volume string) bool {
	return strings.HasPrefix(volume, project+"_") && pathHash.MatchString(volume)
}
