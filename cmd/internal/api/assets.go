package api

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// LabelAssets on a service lists directories of its image, separated by commas. A new replica also gets the files that the
// service's previous image had there, so that a page which is open in a browser can still load its scripts.
const LabelAssets = "io.minictl.assets"

// KeyAssets on a service in a compose file stands for LabelAssets.
const KeyAssets = "x-assets"

// ParseAssets reads a value of LabelAssets, and returns the directories cleaned and sorted.
func ParseAssets(text string) ([]string, error) {
	var dirs []string
	for dir := range strings.SplitSeq(text, ",") {
		dir = strings.TrimSpace(dir)
		if !path.IsAbs(dir) || path.Clean(dir) == "/" {
			return nil, fmt.Errorf("invalid directory %q: use its full path in the image, such as /app/dist/assets", dir)
		}
		dirs = append(dirs, path.Clean(dir))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs), nil
}
