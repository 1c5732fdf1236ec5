package daily

import (
	"fmt"
	"strings"
)

// portRangePart times a service that publishes a range of ports. Docker starts a process for each port, so the sizes are a tenth of
// what minictl's tests deploy.
func portRangePart() Part {
	return Part{Name: "deploy-ports", Usual: 100, Unit: "ports", Interfaces: []Interface{CLI}, Run: timePortRange}
}

// variablesPart times twelve services that share a .env, up to the size that a stack can store.
func variablesPart() Part {
	return Part{Name: "deploy-variables", Usual: 50, Unit: "variables", Interfaces: []Interface{CLI}, Run: timeVariables}
}

// objectsPart times a service with many volumes, secrets, configs or networks.
func objectsPart() Part {
	return Part{Name: "deploy-objects", Usual: 20, Unit: "objects", Interfaces: []Interface{CLI}, Run: timeObjects}
}

// idleService turns off the watch of a release, which compose does not have, and which does not grow with the input.
// It listens, because minictl waits a minute for a server that has published ports and opens none.
const idleService = "  s%d: {image: busybox, command: httpd -f, init: true, restart: always, env_file: .env, " +
	"deploy: {update_config: {monitor: 1ms}}, %s}\n"

func timePortRange(s *Session) {
	ports := fmt.Sprintf("ports: ['10000-%d:10000-%[1]d/udp']", 10000+s.Size-1)
	s.WriteFile("compose.yaml", "services:\n"+fmt.Sprintf(idleService, 0, ports))
	timeLargeProject(s, "a range of ports", 1, 1)
}

func timeVariables(s *Session) {
	const services = 12
	file := "services:\n"
	for i := range services {
		file += fmt.Sprintf(idleService, i, "")
	}
	s.WriteFile("compose.yaml", file)
	timeLargeProject(s, "a large .env", services, s.Size)
}

func timeObjects(s *Session) {
	for _, kind := range []struct {
		key, use, definition string // NAME stands for the object's name
		count                int
	}{
		{"volumes", "'NAME:/NAME'", "{}", s.Size},
		{"secrets", "NAME", "{file: files/NAME}", s.Size},
		{"configs", "NAME", "{file: files/NAME}", s.Size},
		{"networks", "NAME", "{}", s.Size / 10}, // Docker has addresses for 30
	} {
		var uses, definitions []string
		for i := range kind.count {
			name := fmt.Sprint(kind.key, i)
			s.WriteFile("files/"+name, string(s.Data(500)))
			uses = append(uses, strings.ReplaceAll(kind.use, "NAME", name))
			definitions = append(definitions, name+": "+strings.ReplaceAll(kind.definition, "NAME", name))
		}

		service := fmt.Sprintf(idleService, 0, kind.key+": ["+strings.Join(uses, ", ")+"]")
		s.WriteFile("compose.yaml", fmt.Sprintf("name: %s\nservices:\n%s%[1]s: {%[3]s}\n", kind.key, service, strings.Join(definitions, ", ")))
		timeLargeProject(s, "many "+kind.key, 1, 1)
	}
}

// timeLargeProject deploys the session's compose file twice, with other values for all variables of .env.
func timeLargeProject(s *Session, subject string, services, variables int) {
	deploy := []string{"compose", "up", "-d"}
	if s.HasMinictlClient() {
		deploy = []string{"deploy"}
	}
	var last string
	writeVariables := func() {
		var text strings.Builder
		for i := range variables {
			last = fmt.Sprintf("VALUE_%03d=%s", i, s.Data(512))
			text.WriteString(last + "\n")
		}
		s.WriteFile(".env", text.String())
	}
	checkVariables := func() {
		// An old replica may be removed between the two commands.
		if got := strings.Count(s.Shell(`$CLI inspect $($CLI ps -q) || true`), last); got != services {
			s.Fatalf("%d containers have the last variable, want %d", got, services)
		}
	}

	writeVariables()
	s.Time(Row{"first deploy with " + subject, asFast}, deploy...)
	checkVariables()
	s.Repeat(Row{"unchanged deploy with " + subject, asFast}, deploy...)

	writeVariables()
	s.Repeat(Row{"`--dry-run` of a variable with " + subject, asFast}, append(deploy, "--dry-run")...)
	s.Time(Row{"deploy of a variable with " + subject + ", without a watch", asFast}, deploy...)
	checkVariables()
	s.Time(Row{"`compose down` with " + subject, asFast}, "compose", "down")
}
