package notices

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// goTeamModule has the same licence and patent grant as Go. Debian and Homebrew install Go without those files.
const goTeamModule = "golang.org/x/sys"

// linkedPackage is a third-party package in a program.
type linkedPackage struct {
	module string // MODULE@VERSION, or "go" for the standard library
	root   string // the module's directory
	dir    string // the package's directory, relative to root
}

// listedPackage is an entry of go list -json.
type listedPackage struct {
	EmbedFiles []string
	ImportPath string
	Dir        string
	Standard   bool
	Module     struct {
		Path, Version string
		Main          bool
	}
}

// list returns all packages of a build.
func list(b Build) ([]listedPackage, error) {
	args := []string{"list", "-deps", "-json=ImportPath,Dir,Standard,Module,EmbedFiles", "-tags=" + b.Tags}
	cmd := exec.Command("go", append(args, b.Packages...)...)
	cmd.Env = append(os.Environ(), b.Env...)
	cmd.Stderr = os.Stderr
	listing, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}

	var packages []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(listing)); decoder.More(); {
		var listed listedPackage
		if err := decoder.Decode(&listed); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		packages = append(packages, listed)
	}
	return packages, nil
}

// thirdParty returns the packages of other modules, and an entry for the standard library.
func thirdParty(listed []listedPackage) []linkedPackage {
	var packages []linkedPackage
	for _, p := range listed {
		if p.Standard {
			continue
		}
		if p.Module.Main {
			packages = append(packages, embeddedLibraries(p)...)
			continue
		}

		// go list names no directory for a vendored module, so the root is derived from the import path.
		suffix := filepath.FromSlash(strings.TrimPrefix(p.ImportPath, p.Module.Path))
		root := strings.TrimSuffix(p.Dir, suffix)
		packages = append(packages, linkedPackage{module: p.Module.Path + "@" + p.Module.Version, root: root, dir: filepath.Join(".", suffix)})

		if p.Module.Path == goTeamModule {
			packages = append(packages, linkedPackage{module: "go", root: root, dir: "."})
		}
	}
	return packages
}

// embeddedLibraries returns the directories, such as that of a JavaScript library, that a package embeds together with their licence.
func embeddedLibraries(p listedPackage) (libraries []linkedPackage) {
	for _, file := range p.EmbedFiles {
		if dir, isLicence := strings.CutSuffix(file, "/LICENSE"); isLicence {
			libraries = append(libraries, linkedPackage{module: dir, root: filepath.Join(p.Dir, dir), dir: "."})
		}
	}
	return libraries
}
