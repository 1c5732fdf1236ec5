package daily

import (
	"fmt"
	"strings"
)

// composeFilePart times the loading of compose files that grow in different ways.
func composeFilePart() Part {
	return Part{Name: "compose-files", Usual: 30, Unit: "services", Interfaces: []Interface{CLI}, Run: timeComposeFiles}
}

func timeComposeFiles(s *Session) {
	service := func(i int, keys string) string {
		return fmt.Sprintf("  s%d: {image: busybox, environment: {KEY: %s}, %s}\n", i, s.Data(12), keys)
	}
	plain, dependent, extending, including := "services:\n", "services:\n", "services:\n", "include:\n"
	for i := range s.Size {
		plain += service(i, "")
		extending += fmt.Sprintf("  s%d: {extends: {file: plain.yaml, service: s%[1]d}}\n", i)
		including += fmt.Sprintf("  - parts/%d.yaml\n", i)
		s.WriteFile(fmt.Sprintf("parts/%d.yaml", i), "services:\n"+service(i, ""))

		// Compose walks every path through depends_on, so it would never load a longer run of these.
		if i%15 < 2 {
			dependent += service(i, "")
		} else {
			dependent += service(i, fmt.Sprintf("depends_on: [s%d, s%d]", i-1, i-2))
		}
	}

	const perFile = 3
	for first := 0; first < s.Size; first += perFile {
		text := "services:\n"
		for i := range perFile {
			text += service(first+i, "")
		}
		if first+perFile < s.Size {
			text += fmt.Sprintf("include: [%d.yaml]\n", first+perFile)
		}
		s.WriteFile(fmt.Sprintf("chain/%d.yaml", first), text)
	}

	load := func(title, name, text string) string {
		s.WriteFile(name, text)
		out := s.Repeat(Row{"`compose config` of " + title, asFast}, "compose", "-f", name, "config")
		if got := strings.Count(out, "image: busybox"); got != s.Size {
			s.Fatalf("%s has %d services, want %d", name, got, s.Size)
		}
		return out
	}
	load("plain services", "plain.yaml", plain)
	load("services with `depends_on`", "dependent.yaml", dependent)
	load("services that extend one file's", "extending.yaml", extending)
	load("an included file for each service", "including.yaml", including)
	load("a chain of includes, with three services each", "chain.yaml", "include: [chain/0.yaml]\n")

	references := 10 * s.Size
	out := load("a value with ten `${X:-v}` for each service", "defaults.yaml", plain+"x-value: "+strings.Repeat("${X:-v}", references))
	if !strings.Contains(out, strings.Repeat("v", references)) {
		s.Fatalf("the value lacks its defaults")
	}
}
