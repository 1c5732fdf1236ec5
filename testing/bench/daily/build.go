package daily

import (
	"crypto/sha256"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

const megabyte = 1 << 20

// oneEditTarget is the target for a build of one edit in a large context.
const oneEditTarget = 0.7

// buildArgs builds the session's directory as the image app.
func buildArgs() []string { return []string{"build", "-t", "app", "."} }

// localInterfaces leaves out ssh, for parts whose time there would be that of the link.
func localInterfaces() []Interface { return []Interface{CLI, DockerClient} }

// warmBuilder builds a tiny image, so that no row pays for the builder's start or for its copy of the base.
func (s *Session) warmBuilder() {
	s.WriteFile("../warm/Dockerfile", "FROM busybox\nCOPY Dockerfile /\n")
	s.Run("build", "-t", "warm", "../warm")
}

// wantInImage ends the session unless a file in the image app equals one in the session's directory.
func (s *Session) wantInImage(inImage, local string) {
	content, err := os.ReadFile(s.Path(local))
	s.Check(err)
	if got := s.Run("run", "--rm", "app", "sha256sum", inImage); !strings.HasPrefix(got, fmt.Sprintf("%x ", sha256.Sum256(content))) {
		s.Fatalf("the image's %s differs from %s", inImage, local)
	}
}

// timeAfterSync is like Time, but first flushes what earlier commands have written.
func (s *Session) timeAfterSync(row Row, args ...string) {
	syscall.Sync()
	s.Time(row, args...)
}

// buildStepsPart times builds whose work is in their steps.
func buildStepsPart() Part {
	return Part{Name: "build-steps", Usual: 2, Unit: "steps", Interfaces: AllInterfaces(), Run: timeBuildSteps}
}

func timeBuildSteps(s *Session) {
	s.WriteFile("Dockerfile", "FROM busybox\nCOPY Dockerfile /\n")
	s.timeAfterSync(Row{"a host's first build", asFast}, buildArgs()...)

	for range 2 {
		var steps, lines string
		for range s.Size {
			line := fmt.Sprintf("%x", s.Rand.Uint64())
			steps += "RUN echo " + line + " >> /lines\n"
			lines += line + "\n"
		}
		s.WriteFile("Dockerfile", "FROM busybox\n"+steps)
		s.WriteFile("lines", lines)
		s.timeAfterSync(Row{"a build of `RUN` steps", asFast}, buildArgs()...)
		s.wantInImage("/lines", "lines")
	}
	s.Repeat(Row{"a build of cached `RUN` steps", asFast}, buildArgs()...)
}

// buildLayerPart times the making of a layer with a few large files.
func buildLayerPart() Part {
	return Part{Name: "build-layer", Usual: 30, Unit: "MB", Interfaces: localInterfaces(), Run: timeBuildLayer}
}

func timeBuildLayer(s *Session) {
	s.warmBuilder()
	s.WriteFile("Dockerfile", "FROM busybox\nCOPY data /data\n")
	files := s.WriteTree("data", s.Size/3, 3*megabyte)
	s.timeAfterSync(Row{"a build of a large layer", asFast}, buildArgs()...)
	s.wantInImage("/data/dir0/file0", files[0])

	s.timeCommit(Row{"`commit` of large files", asFast}, "/data")
	s.wantInImage("/copy/dir0/file0", files[0])
}

// timeCommit commits a copy of one of the image app's directories, as /copy in a new image app.
func (s *Session) timeCommit(row Row, dir string) {
	s.Run("run", "--name", "changed", "app", "cp", "-a", dir, "/copy")
	s.timeAfterSync(row, "commit", "changed", "app")
}

// buildContextPart times builds from a context with many small files.
func buildContextPart() Part {
	return Part{Name: "build-context", Usual: 3000, Unit: "files", Interfaces: AllInterfaces(), Run: timeBuildContext}
}

func timeBuildContext(s *Session) {
	s.warmBuilder()
	s.WriteFile("Dockerfile", "FROM busybox\nCOPY vendor /vendor\nCOPY main.js /\n")
	edit := func(name string) { s.WriteFile(name, string(s.Data(1000))) }
	edit("main.js")
	files := s.WriteTree("vendor", s.Size, 2000)

	s.timeAfterSync(Row{"a build of a new context", asFast}, buildArgs()...)
	s.wantInImage("/vendor/dir0/file0", files[0])
	syscall.Sync()
	s.Repeat(Row{"a build without a change", asFast}, buildArgs()...)

	const edits = 3
	for range edits {
		edit("main.js")
		s.timeAfterSync(Row{"a build of one edit", oneEditTarget}, buildArgs()...)
	}
	s.wantInImage("/main.js", "main.js")

	// Each edit has another date, without which Docker's client would miss it.
	for day := range edits {
		edit("main.js")
		s.Check(os.Chtimes(s.Path("main.js"), time.Time{}, time.Now().AddDate(0, -1, -day)))
		s.timeAfterSync(Row{"a build of one edit with an earlier date", oneEditTarget}, buildArgs()...)
	}
	s.wantInImage("/main.js", "main.js")

	if s.Interface == SSH { // the other rows' work is all on the host
		return
	}
	edit(files[0])
	s.timeAfterSync(Row{"a build of one edit in the large layer", asFast}, buildArgs()...)
	s.wantInImage("/vendor/dir0/file0", files[0])

	s.timeComposeBuilds(edit)
	s.timeAfterSync(Row{"`builder prune`", asFast}, "builder", "prune", "-af")
	s.timeCommit(Row{"`commit` of small files", asFast}, "/vendor")
	s.wantInImage("/copy/dir0/file0", files[0])
}

// timeComposeBuilds runs the session's directory as a service.
func (s *Session) timeComposeBuilds(edit func(name string)) {
	s.WriteFile("compose.yaml", "services:\n  web:\n    build: .\n    init: true\n    command: sleep 1d\n")
	up := []string{"compose", "up", "-d"}
	if !s.HasMinictlClient() { // minictl's builds whenever a file has changed
		up = append(up, "--build")
	}

	s.Run(up...)
	s.timeAfterSync(Row{"`compose up -d` of an unchanged context", asFast}, up...)
	edit("main.js")
	syscall.Sync()
	s.timeLessWatch(Row{"`compose up -d` of one edit, less the watch", asFast}, up...)

	want, err := os.ReadFile(s.Path("main.js"))
	s.Check(err)
	if s.Run("compose", "exec", "-T", "web", "cat", "/main.js") != string(want) {
		s.Fatalf("the service does not have the edit")
	}
}
