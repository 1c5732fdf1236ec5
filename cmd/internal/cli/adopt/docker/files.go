package docker

import (
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The labels in which docker compose records how it was run.
const (
	labelConfigFiles = "com.docker.compose.project.config_files"
	labelWorkingDir  = "com.docker.compose.project.working_dir"
	labelEnvFiles    = "com.docker.compose.project.environment_file"
	labelVersion     = "com.docker.compose.version"
)

// Files are those from which compose has made a container. Their paths are absolute, or "-" for standard input.
type Files struct {
	Dir     string
	Compose []string
	Env     []string
	// IsCompose1 is set if the program was docker-compose 1, which is all that Debian 12 has.
	IsCompose1 bool
}

// portainerDir matches the folder in which Portainer keeps a stack. Of a repository, the compose file may be further down.
var portainerDir = regexp.MustCompile(`^(.*/compose/\d+)(/.*)?$`)

// ExistsIn returns a function that reports whether an absolute path exists. host is this machine's root directory.
func ExistsIn(host fs.FS) func(file string) bool {
	return func(file string) bool {
		_, err := fs.Stat(host, path.Join(".", file))
		return err == nil
	}
}

// FindFiles sets the Files of all containers. host is this machine's root directory.
func (inv *Inventory) FindFiles(host fs.FS) {
	exists := ExistsIn(host)
	existsAnywhere := func(file string) bool { return exists(file) || slices.ContainsFunc(inv.BehindMounts(file), exists) }

	for i, c := range inv.Containers {
		files := recordedFiles(c.Details.Config.Labels, exists)

		// Portainer records no env file, and in some versions no compose file either.
		if match := portainerDir.FindStringSubmatch(files.Dir); match != nil {
			if len(files.Compose) == 0 {
				files.Compose = []string{path.Join(files.Dir, "docker-compose.yml")}
			}
			if variables := path.Join(match[1], "stack.env"); len(files.Env) == 0 && existsAnywhere(variables) {
				files.Env = []string{variables}
			}
		}
		inv.Containers[i].Files = files
	}
}

func recordedFiles(labels map[string]string, exists func(file string) bool) Files {
	split := func(label string) []string {
		return strings.FieldsFunc(labels[label], func(r rune) bool { return r == ',' })
	}
	files := Files{
		Dir:        labels[labelWorkingDir],
		Compose:    split(labelConfigFiles),
		Env:        split(labelEnvFiles),
		IsCompose1: strings.HasPrefix(labels[labelVersion], "1."),
	}
	if len(files.Compose) == 0 {
		return files
	}

	// Compose 1 records paths as they were typed, but not where. That was mostly in the project's folder. Otherwise the project's folder
	// is the first file's.
	first := files.Compose[0]
	wasTypedThere := exists(path.Join(files.Dir, first)) && !strings.HasPrefix(first, "../")
	typedDir := path.Dir(first)
	for _, list := range [][]string{files.Compose, files.Env} {
		for i, typed := range list {
			if path.IsAbs(typed) || typed == "-" {
				continue
			}
			list[i] = path.Join(files.Dir, typed)
			if fromDir, err := filepath.Rel(typedDir, typed); err == nil && !wasTypedThere {
				list[i] = path.Join(files.Dir, fromDir)
			}
		}
	}
	return files
}

// BehindMounts returns where a path leads on this machine, for each container that has a mount above it and could have run compose.
func (inv *Inventory) BehindMounts(file string) (onHost []string) {
	for _, c := range inv.Containers {
		if !c.HasDockersSocket() {
			continue
		}
		for _, m := range c.Details.Mounts {
			if rest, isBelow := strings.CutPrefix(file, path.Clean(m.Destination)+"/"); isBelow && m.Source != "" {
				onHost = append(onHost, path.Join(m.Source, rest))
			}
		}
	}
	return onHost
}
