package dockerroot

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// installation is one way in which Docker gets onto a host. A host may have several.
type installation struct {
	pidFile     string
	launchers   []string // patterns for the files that may give dockerd's flags
	config      string
	defaultRoot string
}

var installations = []installation{
	{
		pidFile:     "run/docker.pid",
		launchers:   []string{"etc/default/docker", "etc/systemd/system/docker.service", "etc/systemd/system/docker.service.d/*.conf"},
		config:      "etc/docker/daemon.json",
		defaultRoot: api.DockerRoot,
	},
	{
		pidFile:     "var/snap/docker/current/run/docker.pid",
		config:      "var/snap/docker/current/config/daemon.json",
		defaultRoot: "/var/snap/docker/common/var-lib-docker",
	},
}

// dataRoots returns the data root that each installation has or would have, as paths in host.
func dataRoots(host fs.FS) (roots []string) {
	for _, in := range installations {
		for _, root := range in.roots(host) {
			roots = append(roots, path.Join(".", root))
		}
	}
	return xslices.SortedUnique(roots)
}

func (in installation) roots(host fs.FS) []string {
	withoutFlag := cmp.Or(in.rootInConfig(host), in.defaultRoot)
	if args := in.arguments(host); args != nil {
		return []string{cmp.Or(rootInArguments(args), withoutFlag)}
	}
	return append(in.rootsInLaunchers(host), withoutFlag) // a launcher may be out of use
}

// rootFlags are dockerd's flag for the data root, and its names in earlier versions.
var rootFlags = []string{"--data-root", "--graph", "-g"}

// arguments returns the command line of dockerd, or nil if it does not run.
func (in installation) arguments(host fs.FS) []string {
	pid, _ := fs.ReadFile(host, in.pidFile)
	commandLine, _ := fs.ReadFile(host, path.Join("proc", strings.TrimSpace(string(pid)), "cmdline"))
	args := strings.Split(string(commandLine), "\x00")
	if path.Base(args[0]) != "dockerd" { // the file outlasts a crash
		return nil
	}
	return args
}

func rootInArguments(args []string) string {
	for i, arg := range args {
		flag, value, hasValue := strings.Cut(arg, "=")
		switch {
		case !slices.Contains(rootFlags, flag):
		case hasValue:
			return value
		case i+1 < len(args):
			return args[i+1]
		}
	}
	return ""
}

// rootInLine matches one of rootFlags with its value, in a line that is no comment.
var rootInLine = regexp.MustCompile(`(?m)^(?:[^#;\n]*[\s"'])?(?:` + strings.Join(rootFlags, "|") + `)[= ]+["']?(/[^\s"']+)`)

func (in installation) rootsInLaunchers(host fs.FS) (roots []string) {
	for _, pattern := range in.launchers {
		files, _ := fs.Glob(host, pattern)
		for _, file := range files {
			text, _ := fs.ReadFile(host, file)
			for _, match := range rootInLine.FindAllSubmatch(text, -1) {
				roots = append(roots, string(match[1]))
			}
		}
	}
	return roots
}

func (in installation) rootInConfig(host fs.FS) string {
	var config struct {
		Root string `json:"data-root"`
	}
	data, _ := fs.ReadFile(host, in.config)
	_ = json.Unmarshal(data, &config)
	return config.Root
}
