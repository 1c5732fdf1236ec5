package daily

import (
	"fmt"
	"strings"
)

// containerVerbsPart times the commands on containers, networks and volumes that containersPart leaves out.
func containerVerbsPart() Part {
	return Part{Name: "container-verbs", Usual: 5, Unit: "containers", Interfaces: AllInterfaces(), Run: timeContainerVerbs}
}

// timeContainerVerbs gives each container a volume and a port. Five containers share a network.
func timeContainerVerbs(s *Session) {
	const perNetwork = 5
	var names, networks []string
	for i := range s.Size {
		if i%perNetwork == 0 {
			networks = append(networks, fmt.Sprint("net", i))
			s.Run("network", "create", networks[i/perNetwork])
		}
		name := fmt.Sprintf("web%d-%x", i, s.Rand.Uint64()%0xffff)
		names = append(names, name)
		s.Run("create", "--init", "--name", name, "--network", networks[i/perNetwork], "-v", name+":/data", "-p", fmt.Sprint(8000+i, ":80"),
			"busybox", "httpd", "-f")
	}
	timeOnAll := func(verb string, flags ...string) {
		args := append(strings.Fields(verb), flags...)
		s.WantLines(s.Time(Row{"`" + verb + "` of all", asFast}, append(args, names...)...), s.Size)
	}

	timeOnAll("start")
	s.WantLines(s.Repeat(Row{"`top`", asFast}, "top", names[0]), 3)
	s.Repeat(Row{"`port`", asFast}, "port", names[0])
	s.Repeat(Row{"`diff`", asFast}, "diff", names[0])
	s.Repeat(Row{"`exec`", asFast}, "exec", names[0], "true")
	s.Repeat(Row{"`history`", asFast}, "history", "busybox")
	s.WantLines(s.Repeat(Row{"`network ls`", asFast}, "network", "ls", "-q", "--filter", "name=net"), len(networks))
	s.Repeat(Row{"`network inspect` of all", asFast}, append([]string{"network", "inspect"}, networks...)...)
	s.Repeat(Row{"`volume inspect` of all", asFast}, append([]string{"volume", "inspect"}, names...)...)

	s.Run("network", "create", "other")
	for range repeats {
		s.Time(Row{"`network connect`", asFast}, "network", "connect", "other", names[0])
		s.Time(Row{"`network disconnect`", asFast}, "network", "disconnect", "other", names[0])
		s.Time(Row{"`rename`", asFast}, "rename", names[0], "renamed")
		s.Run("rename", "renamed", names[0])
	}

	timeOnAll("pause")
	timeOnAll("unpause")
	timeOnAll("update", "--cpus", "0.5")
	timeOnAll("kill")
	timeOnAll("wait")
	timeOnAll("rm")
	timeOnAll("volume rm")
	s.Time(Row{"`system prune` of their networks", asFast}, "system", "prune", "-f")
	s.WantLines(s.Run("network", "ls", "-q", "--filter", "name=net"), 0)
}

// composeVerbsPart times the commands of compose that deployPart leaves out.
func composeVerbsPart() Part {
	return Part{Name: "compose-verbs", Usual: 3, Unit: "services", Interfaces: []Interface{CLI, SSH}, Run: timeComposeVerbs}
}

func timeComposeVerbs(s *Session) {
	p := newProject(s, s.Size, 1)
	s.Run(p.deployCommand()...)
	p.awaitStarts()

	row := func(verb string) Row { return Row{"`compose " + verb + "`", asFast} }
	query := func(verb string, args ...string) string {
		return s.Repeat(row(verb), append([]string{"compose", verb}, args...)...)
	}
	change := func(running int, verb string, args ...string) {
		s.Time(row(verb), append([]string{"compose", verb}, args...)...)
		s.Lab.Eventually(waitLimit, func() error {
			if out := s.Run("ps", "-q", "--filter", "status=running"); strings.Count(out, "\n") != running {
				return fmt.Errorf("after compose %s, these containers run, and not %d:\n%s", verb, running, out)
			}
			return nil
		})
	}

	s.WantLines(query("ls"), 2)
	s.WantLines(query("images"), 1+s.Size)
	s.WantLines(query("volumes"), 2)
	query("top")
	query("port", "web", "80")
	query("cp", "web:/www/index.html", "copied.html")
	query("build")

	change(s.Size+2, "scale", "backend0=3")
	s.Run("compose", "scale", "backend0=1")
	change(0, "pause")
	change(s.Size, "unpause")
	change(0, "stop")
	change(s.Size, "start")
	s.Time(row("kill"), "compose", "kill") // what follows depends on the restart policy
	change(0, "rm", "--stop", "--force")
	s.WantLines(s.Run("ps", "-aq"), 0)

	// minictl makes the containers only at the start.
	s.TimeShell(Row{"`compose create` and `start`", asFast}, `"$CLI" compose create; "$CLI" compose start`)
	s.WantLines(s.Run("ps", "-q"), s.Size)
}
