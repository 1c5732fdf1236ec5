package image

import (
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
)

// CheckPlatform returns errdefs.ErrNotFound if an image is not for the wanted platform, which makes clients pull the
// right one. It accepts an empty want, and an image that states no architecture.
func CheckPlatform(i Image, ref, want string) error {
	if want == "" {
		return nil
	}
	p, err := platforms.Parse(want)
	if err != nil {
		return fmt.Errorf("%w: %w", err, errdefs.ErrInvalidArgument)
	}
	has := i.Config.Platform
	if has.Architecture == "" || platforms.Only(p).Match(platforms.Normalize(has)) {
		return nil
	}
	return fmt.Errorf("image with reference %s was found but its platform (%s) does not match the specified platform (%s): %w",
		ref, platforms.Format(has), platforms.Format(p), errdefs.ErrNotFound)
}

// ForeignPlatform returns docker's warning if this host cannot run an image natively, or "".
func ForeignPlatform(i Image) string {
	has, host := i.Config.Platform, platforms.DefaultSpec()
	if has.Architecture == "" || platforms.Only(host).Match(platforms.Normalize(has)) {
		return ""
	}
	return fmt.Sprintf("The requested image's platform (%s) does not match the detected host platform (%s) "+
		"and no specific platform was requested",
		platforms.FormatAll(has), platforms.FormatAll(host))
}

// Processor returns the architecture of the hosts that run images of a platform. 64-bit hosts also run those of their 32-bit kind.
func Processor(p platforms.Platform) string {
	switch arch := platforms.Normalize(p).Architecture; arch {
	case "386":
		return "amd64"
	case "arm":
		return "arm64"
	default:
		return arch
	}
}
