package container

// BindLabel marks a volume that a deploy has put in place of a bind mount, so that the directory can be copied. The directory is
// created if it is missing at first, and a restore on another host writes to the same path.
const BindLabel = "io.minictl.bind"

// DirectoryOptions returns the options of a volume that is a directory of the host.
func DirectoryOptions(dir string) map[string]string {
	return map[string]string{"type": "none", "o": "rbind", "device": dir}
}
