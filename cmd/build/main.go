// Command build builds minictl on any system, with Go alone. The Makefile and the release use it too.
//
//	go run ./cmd/build                 this machine's program, and those for Linux servers
//	go run ./cmd/build darwin/arm64    only the platforms named
//
// This machine's program goes to bin, and the others to bin/OS_ARCH, where node add and cluster upgrade look for them.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/minictl/minictl/cmd/build/notices"
)

func main() {
	o := options{native: platform{runtime.GOOS, runtime.GOARCH}}
	flag.StringVar(&o.version, "version", "", "the program's version, such as 1.2.3 (default: the source's number and commit)")
	flag.StringVar(&o.dir, "o", "", "the output `folder`, for a single platform")
	flag.StringVar(&o.program, "program", "minictl", "what to build: "+programNames)
	flag.Func("goflags", "further `flags` of go build, for the program but not for those inside it", func(flags string) error {
		o.goFlags = strings.Fields(flags)
		return nil
	})
	flag.BoolVar(&o.refuseOldGo, "refuse-old-go", false, "fail, instead of warning, if this Go is older than go.mod's toolchain")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Usage: go run ./cmd/build [OPTIONS] [native | OS/ARCH]...")
		flag.PrintDefaults()
	}
	flag.Parse()

	if err := run(o, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "build:", err)
		os.Exit(1)
	}
}

func run(o options, platforms []string) error {
	goMod, err := os.ReadFile("go.mod")
	if _, statErr := os.Stat(filepath.Join("cmd", "minictl")); err != nil || statErr != nil {
		return errors.New("run this command in the top folder of minictl's source")
	}
	if err := checkToolchain(runtime.Version(), goMod); err != nil {
		if o.refuseOldGo {
			return fmt.Errorf("%w\nTo release with it all the same: make release OLD_GO=1", err)
		}
		fmt.Fprintln(os.Stderr, "Warning:", err)
	}

	stamp, err := readCommitStamp()
	if err != nil { // Go alone must be enough to build
		fmt.Fprintln(os.Stderr, "Warning: the version will name no commit:", err)
	}
	o.commitStamp = stamp

	targets, err := plan(o, platforms)
	if err != nil {
		return err
	}

	for _, t := range targets {
		if len(targets) > 1 {
			fmt.Fprintf(os.Stderr, "Building %s for %s\n", t.steps[len(t.steps)-1].output, t.platform)
		}
		if err := build(t); err != nil {
			return err
		}
	}

	if len(platforms) == 0 {
		dir, err := filepath.Abs(targets[0].dir)
		if err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "Done. Add %s to your PATH.\n", dir)
	}
	return nil
}

func build(t target) error {
	if err := os.MkdirAll(t.dir, 0o755); err != nil {
		return err
	}
	if err := writeOverlay(t); err != nil {
		return err
	}
	if err := writeNotices(t); err != nil {
		return fmt.Errorf("collect the licences of third-party code: %w", err)
	}

	for _, s := range t.steps {
		cmd := exec.Command("go", s.args...) // go run has put its own toolchain first on the PATH
		cmd.Env = append(os.Environ(), s.env...)
		cmd.Stderr = os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("compile %s: %w", s.output, err)
		}

		if s.compress == nil {
			continue
		}
		if err := s.compress(s.output, s.compressed); err != nil {
			return fmt.Errorf("compress %s: %w", s.output, err)
		}
	}
	return nil
}

func writeOverlay(t target) error {
	if len(t.overlay) == 0 {
		return nil
	}

	text, err := json.Marshal(struct{ Replace map[string]string }{t.overlay})
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(t.dir, overlayFile), text)
}

func writeNotices(t target) error {
	if len(t.notices) == 0 {
		return nil
	}

	text, err := notices.Text(t.notices)
	if err != nil {
		return err
	}
	return writeGzip(filepath.Join(t.dir, noticesFile), text)
}
