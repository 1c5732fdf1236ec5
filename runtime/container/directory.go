package container

// DirectoryOptions returns the options of a volume that is a directory of the host.
func DirectoryOptions(dir string) map[string]string {
	return map[string]string{"type": "none", "o": "rbind", "device": dir}
}

// CreateSubpathLabel, among a mount's labels, is the form of Mount.CreateSubpath in docker's API.
const CreateSubpathLabel = "io.minictl.bind.create-subpath"
