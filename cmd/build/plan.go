package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/minictl/minictl/cmd/build/notices"
)

const (
	programNames   = "minictl, minictl-edge, minictl-man, minictl-failpoint or minictl-race"
	versionPackage = "github.com/minictl/minictl/cmd/internal/pkg/version"
	overlayFile    = "carried.json"
	factsFile      = "daemon.facts"
	noticesFile    = "notices.gz"
	commonTag      = "no_rdt"
)

type platform struct{ os, arch string }

func (p platform) String() string { return p.os + "/" + p.arch }

type options struct {
	native      platform
	commitStamp string // empty outside a git clone
	version     string
	dir         string
	program     string
	goFlags     []string
	refuseOldGo bool
}

// target is the build for one platform.
type target struct {
	platform platform
	dir      string
	// overlay maps the files that the source embeds to those in dir. The source tree thus stays clean, and no program gets into
	// one for another processor.
	overlay map[string]string
	notices []notices.Build // the code whose licences the program embeds
	steps   []step
}

// step is one run of the go command.
type step struct {
	env, args []string
	output    string

	compress   func(program, compressed string) error // nil unless a later step embeds the output
	compressed string
}

// plan returns the builds for the named platforms. Without names, these are this machine's and those of all servers.
func plan(o options, names []string) ([]target, error) {
	if o.version != "" && !semver.IsValid("v"+strings.TrimPrefix(o.version, "v")) {
		return nil, fmt.Errorf("invalid version %q: use one such as 1.2.3", o.version)
	}
	if o.dir != "" && len(names) != 1 {
		return nil, errors.New("-o needs exactly one platform, such as native or linux/arm64")
	}
	if len(names) == 0 {
		names = []string{"native", "linux/amd64", "linux/arm64"}
	}

	var targets []target
	for _, name := range names {
		p, err := o.parsePlatform(name)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(targets, func(t target) bool { return t.platform == p }) {
			continue
		}

		t, err := o.planTarget(p)
		if err != nil {
			return nil, err
		}
		targets = append(targets, t)
	}
	return targets, nil
}

func (o options) parsePlatform(name string) (platform, error) {
	if name == "native" {
		return o.native, nil
	}

	system, arch, _ := strings.Cut(name, "/")
	knownSystem := system == "linux" || system == "darwin" || system == "windows"
	knownArch := arch == "amd64" || arch == "arm64"
	if !knownSystem || !knownArch {
		return platform{}, fmt.Errorf("unsupported platform %q: use linux, darwin or windows with amd64 or arm64, as in linux/arm64", name)
	}
	return platform{system, arch}, nil
}

func (o options) planTarget(p platform) (target, error) {
	dir := "bin"
	if p != o.native {
		dir = filepath.Join(dir, p.os+"_"+p.arch)
	}
	t := target{platform: p, dir: cmp.Or(o.dir, dir), overlay: map[string]string{}}

	switch {
	case o.program == "minictl-edge", o.program == "minictl-man":
		t.steps = []step{o.compile(t, o.program, o.program)}
	case o.program == "minictl" && p.os != "linux":
		embedNotices(&t)
		t.steps = []step{o.compile(t, o.program, o.program)}
	case o.program == "minictl":
		embedNotices(&t)
		o.embedHelpers(&t)
		o.embedDaemon(&t)
		t.steps = append(t.steps, o.compile(t, o.program, "minictl", "packed"))
	case o.program == "minictl-failpoint":
		embedNotices(&t)
		o.embedHelpers(&t)
		t.steps = append(t.steps, o.compile(t, o.program, "minictl", "failpoint"))
	case o.program == "minictl-race":
		embedNotices(&t)
		o.embedHelpers(&t)
		t.steps = append(t.steps, o.compile(t, o.program, "minictl"))
	default:
		return t, fmt.Errorf("unknown program %q: use %s", o.program, programNames)
	}
	return t, nil
}

// embedNotices adds the licences of the third-party code in the platform's minictl, and in the programs inside it.
func embedNotices(t *target) {
	t.overlay[filepath.Join("cmd/internal/cli/licenses", noticesFile)] = filepath.Join(t.dir, noticesFile)

	env := []string{"GOOS=" + t.platform.os, "GOARCH=" + t.platform.arch, "CGO_ENABLED=0"}
	t.notices = []notices.Build{{Packages: []string{"./cmd/minictl"}, Tags: commonTag, Env: env}}
	if t.platform.os == "linux" {
		programs := []string{"./cmd/minictl", "./cmd/minictl-shim", "./cmd/minictl-init", "./cmd/minictl-edge"}
		t.notices = append(t.notices, notices.Build{Packages: programs, Tags: commonTag + ",packed", Env: env})
	}
}

// embedHelpers adds the programs that the daemon embeds.
func (o options) embedHelpers(t *target) {
	// The overlay is the same for all programs, because make may build several in one folder at once.
	for _, file := range []string{"daemon.zst", factsFile} {
		t.overlay[filepath.Join("cmd/internal/cli/embedded", file)] = filepath.Join(t.dir, file)
	}

	for _, name := range []string{"shim", "init", "edge"} {
		s := o.compile(*t, "minictl-"+name, "minictl-"+name)
		s.compress = compressHelper
		s.compressed = filepath.Join(t.dir, name+".gz")

		t.overlay[filepath.Join("runtime/shim/embedded", name+".gz")] = s.compressed
		t.steps = append(t.steps, s)
	}
}

// embedDaemon adds the daemon, which the command line embeds.
func (o options) embedDaemon(t *target) {
	s := o.compile(*t, "minictl-daemon", "minictl")
	s.compress = compressDaemon
	s.compressed = filepath.Join(t.dir, "daemon.zst")
	t.steps = append(t.steps, s)
}

// compile returns the step that builds a folder of cmd as the program of that name. The Makefile gives the tests the same tag and
// -trimpath, so that each package is compiled only once.
func (o options) compile(t target, name, folder string, tags ...string) step {
	output := filepath.Join(t.dir, name)
	if t.platform.os == "windows" {
		output += ".exe"
	}

	stamp := "-buildvcs=false"
	if o.commitStamp != "" { // minictl version shows the commit from this stamp, which some Go installations turn off
		stamp = "-buildvcs=auto"
	}

	ldflags := "-s -w"
	if o.commitStamp != "" {
		ldflags += " -X " + versionPackage + ".commitStamp=" + o.commitStamp
	}
	if o.version != "" {
		ldflags += " -X " + versionPackage + ".override=" + o.version
	}

	args := []string{"build", "-trimpath", stamp, "-tags", strings.Join(append([]string{commonTag}, tags...), ","), "-ldflags", ldflags}
	if len(t.overlay) > 0 {
		args = append(args, "-overlay", filepath.Join(t.dir, overlayFile))
	}
	if name == o.program {
		args = append(args, o.goFlags...)
	}

	cgo := "CGO_ENABLED=0"
	if name == "minictl-race" {
		cgo = "CGO_ENABLED=1"
		args = append(args, "-race")
	}

	return step{
		env:    []string{"GOOS=" + t.platform.os, "GOARCH=" + t.platform.arch, cgo},
		args:   append(args, "-o", output, "./cmd/"+folder),
		output: output,
	}
}
