package daily

import (
	"fmt"
	"strings"
)

// containersPart times the commands on many plain containers.
func containersPart() Part {
	return Part{Name: "containers", Usual: 10, Unit: "containers", Interfaces: AllInterfaces(), Run: timeContainers}
}

func timeContainers(s *Session) {
	var names []string
	s.Measure(Row{"`run -d`, one after another", asFast}, func() {
		for i := range s.Size {
			name := fmt.Sprintf("web%d-%x", i, s.Rand.Uint64()%0xffff)
			names = append(names, name)
			s.Run("run", "-d", "--init", "--name", name, "-v", name+":/data", "busybox", "sleep", "1d")
		}
	})
	onAll := func(args ...string) []string { return append(args, names...) }

	s.WantLines(s.Repeat(Row{"`ps`", asFast}, "ps"), 1+s.Size)
	s.WantLines(s.Repeat(Row{"`volume ls`", asFast}, "volume", "ls"), 1+s.Size)
	s.Repeat(Row{"`system df` with containers", asFast}, "system", "df")
	if out := s.Repeat(Row{"`inspect` of all containers", asFast}, onAll("inspect")...); strings.Count(out, `"Running": true`) != s.Size {
		s.Fatalf("inspect does not show %d running containers:\n%.2000s", s.Size, out)
	}
	s.Repeat(Row{"`events` of the past", asFast}, "events", "--since", "1h", "--until", "0s")
	s.WantLines(s.Time(Row{"`stats --no-stream`", asFast}, "stats", "--no-stream"), 1+s.Size)

	s.Time(Row{"`restart` of all containers", asFast}, onAll("restart")...)
	s.Time(Row{"`stop` of all containers", asFast}, onAll("stop")...)
	s.Time(Row{"`container prune`", asFast}, "container", "prune", "-f")
	s.Time(Row{"`volume prune`", asFast}, "volume", "prune", "-af")
	s.WantLines(s.Run("ps", "-aq")+s.Run("volume", "ls", "-q"), 0)
}

// leftoversPart times a host on which stopped containers and their volumes have piled up.
func leftoversPart() Part {
	return Part{Name: "leftovers", Usual: 100, Unit: "containers", Interfaces: localInterfaces(), Run: timeLeftovers}
}

func timeLeftovers(s *Session) {
	for range s.Size {
		s.Time(Row{"`create` among stopped containers", asFast}, "create", "-v", "/data", "-v", fmt.Sprintf("%s:/named", s.Data(12)), "busybox")
	}

	s.WantLines(s.Repeat(Row{"`ps -a` of stopped containers", asFast}, "ps", "-a"), 1+s.Size)
	s.WantLines(s.Repeat(Row{"`ps` among stopped containers", asFast}, "ps"), 1)
	s.WantLines(s.Repeat(Row{"`volume ls` among stopped containers", asFast}, "volume", "ls"), 1+2*s.Size)
	s.Repeat(Row{"`images` among stopped containers", asFast}, "images")
	s.Repeat(Row{"`system df` among stopped containers", asFast}, "system", "df")
	s.Repeat(Row{"`run --rm` among stopped containers", asFast}, "run", "--rm", "-v", "/data", "busybox", "true")
	s.Time(Row{"`system prune --volumes`", asFast}, "system", "prune", "-f", "--volumes")
	s.Time(Row{"`volume prune` of named volumes", asFast}, "volume", "prune", "-af")
	s.WantLines(s.Run("ps", "-aq")+s.Run("volume", "ls", "-q"), 0)
}

// clientPart times the commands whose work does not depend on any input.
func clientPart() Part {
	return Part{Name: "client", Interfaces: AllInterfaces(), Run: timeClient}
}

func timeClient(s *Session) {
	if s.Interface == CLI {
		s.Repeat(Row{"`--help`", asFast}, "--help")
		s.Repeat(Row{"completion of a command", asFast}, "__complete", "con")
	}
	s.Repeat(Row{"`version`", asFast}, "version")
	s.Repeat(Row{"`info`", asFast}, "info")
	s.Repeat(Row{"`run --rm busybox true`", asFast}, "run", "--rm", "busybox", "true")

	for range repeats {
		s.Time(Row{"`network create`", asFast}, "network", "create", "backend")
		s.Time(Row{"`network rm`", asFast}, "network", "rm", "backend")
		s.Time(Row{"`volume create`", asFast}, "volume", "create", "data")
		s.Time(Row{"`volume rm`", asFast}, "volume", "rm", "data")
	}
}
