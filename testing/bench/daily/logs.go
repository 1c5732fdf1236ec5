package daily

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// linesPerMB is how many lines printLines puts into a megabyte.
const linesPerMB = 10_000

// logsPart times writing and reading a container's log.
func logsPart() Part {
	return Part{Name: "logs", Usual: 10, Unit: "MB", Interfaces: AllInterfaces(), Run: timeLogs}
}

func timeLogs(s *Session) {
	const few = 100
	lines := s.Size * linesPerMB
	flood := s.printLines(lines)

	s.timeLines(Row{"`run`, attached and logged", asFast}, lines, "run --rm --network none busybox sh -c '"+flood+"'")

	// Each log has a few lines, a flood, and a few lines again. The pauses leave room for the bounds of the periods.
	script := fmt.Sprintf("%s; sleep .01; %s; sleep .3; %[1]s", s.printLines(few), flood)
	for _, log := range []struct{ name, kind, options string }{
		{"plain", "", "--log-driver json-file --log-opt max-size=10g"},
		{"rotated", ", compressed files", "--log-driver json-file --log-opt max-size=5m --log-opt max-file=1000 --log-opt compress=true"},
	} {
		s.TimeShell(Row{"writing a log" + log.kind, asFast},
			fmt.Sprintf(`"$CLI" run -d --name %s --network none %s busybox sh -c '%s'; "$CLI" wait %[1]s`, log.name, log.options, script))

		first := s.firstTime(`"$CLI" logs -t ` + log.name + ` | head -1 || true`)
		last := s.firstTime(fmt.Sprintf(`"$CLI" logs -t --tail %d %s`, few, log.name))
		s.timeLines(Row{"`logs`" + log.kind, asFast}, lines+2*few, "logs "+log.name)
		s.WantLines(s.Repeat(Row{"`logs --tail`" + log.kind, asFast}, "logs", "--tail", strconv.Itoa(few), log.name), few)
		s.WantLines(s.Time(Row{"`logs --since`" + log.kind, asFast}, "logs", "--since", last, log.name), few)
		if out := s.Time(Row{"`logs --until`" + log.kind, asFast}, "logs", "--until", first, log.name); out == "" {
			s.Fatalf("no line until %s", first)
		}
	}

	s.Run("create", "--name", "followed", "--network", "none", "--log-opt", "max-size=10g", "busybox", "sh", "-c", flood)
	s.timeLines(Row{"`start` and `logs -f`", asFast}, lines, `start followed >/dev/null; "$CLI" logs -f followed`)
}

// composeLogsPart times reading the whole logs of a project.
func composeLogsPart() Part {
	return Part{Name: "compose-logs", Usual: 5, Unit: "MB", Interfaces: AllInterfaces(), Run: timeComposeLogs}
}

func timeComposeLogs(s *Session) {
	const services = 5
	lines := s.Size * linesPerMB
	file := "services:\n"
	for i := range services {
		file += fmt.Sprintf("  web%d:\n    image: busybox\n    init: true\n    logging: {options: {max-size: 10g}}\n", i)
		file += fmt.Sprintf("    command: [sh, -c, '%s; echo done; sleep 1d']\n", s.printLines(lines/services-1))
	}
	s.WriteFile("compose.yaml", file)

	s.Run("compose", "up", "-d")
	s.Lab.Eventually(waitLimit, func() error {
		if out := s.Run("compose", "logs", "--tail", "1"); strings.Count(out, "| done") < services {
			return fmt.Errorf("the services still write:\n%s", out)
		}
		return nil
	})
	s.timeLines(Row{"`compose logs`, whole", asFast}, lines, "compose logs")
}

// printLines returns a shell command that prints lines of 100 bytes.
func (s *Session) printLines(lines int) string {
	return fmt.Sprintf("yes %s | head -n %d", s.Data(99), lines)
}

// timeLines times a command of the client that must print so many lines.
func (s *Session) timeLines(row Row, want int, command string) {
	if got := strings.TrimSpace(s.TimeShell(row, `"$CLI" `+command+" | wc -l")); got != strconv.Itoa(want) {
		s.Fatalf("%s: %s lines, want %d", command, got, want)
	}
}

// firstTime returns the timestamp with which a script's output begins.
func (s *Session) firstTime(script string) string {
	stamp, _, _ := strings.Cut(s.Shell(script), " ")
	_, err := time.Parse(time.RFC3339Nano, stamp)
	s.Check(err)
	return stamp
}
