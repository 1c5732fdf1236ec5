package daily

import (
	"strconv"
	"strings"
	"syscall"
)

// streamsPart times one large file on its way into a container and out of it.
func streamsPart() Part {
	return Part{Name: "streams", Usual: 50, Unit: "MB", Interfaces: AllInterfaces(), Run: timeStreams}
}

func timeStreams(s *Session) {
	size := s.Size * 1_000_000
	s.WriteFile("dump", string(s.Data(size)))
	s.Run("run", "-d", "--name", "db", "busybox", "sleep", "1d")
	syscall.Sync()

	s.Time(Row{"`cp` of a large file, in", asFast}, "cp", "dump", "db:/dump")
	syscall.Sync()
	s.Time(Row{"`cp` of a large file, out", asFast}, "cp", "db:/dump", "back")
	s.Shell("cmp dump back; rm back")

	for _, c := range []struct{ title, script string }{
		{"`exec` with a large input", `"$CLI" exec -i db sh -c 'cat >/dump; stat -c %s /dump' <dump`},
		{"`exec` with a large output", `"$CLI" exec db cat /dump | wc -c`},
	} {
		if out := s.TimeShell(Row{c.title, asFast}, c.script); !strings.HasPrefix(out, strconv.Itoa(size)) {
			s.Fatalf("%s: counted %q, want %d bytes", c.script, out, size)
		}
	}
}

// copyFilesPart times cp of many small files.
func copyFilesPart() Part {
	return Part{Name: "cp", Usual: 2000, Unit: "files", Interfaces: AllInterfaces(), Run: timeCopyFiles}
}

func timeCopyFiles(s *Session) {
	s.Run("run", "-d", "--name", "web", "busybox", "sleep", "1d")
	s.WriteTree("site", s.Size, 2000)

	s.Time(Row{"`cp` of small files, in", asFast}, "cp", "site", "web:/site")
	syscall.Sync()
	s.Time(Row{"`cp` of small files, out", asFast}, "cp", "web:/site", "back")
	s.Exec("diff", "-r", "site", "back")
}
