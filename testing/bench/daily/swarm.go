package daily

import (
	"fmt"
	"strings"
)

// swarmPart times the commands on services, secrets and configs, beside a Swarm of one host.
func swarmPart() Part {
	return Part{Name: "swarm", Usual: 3, Unit: "services", Interfaces: AllInterfaces(), Run: timeSwarm}
}

// timeSwarm times no command that waits for replicas, because Docker's client then waits five seconds more for each service.
func timeSwarm(s *Session) {
	if s.Engine == Docker {
		s.Run("swarm", "init", "--advertise-addr", s.Hosts[0].Addr().String())
	}

	file := "services:\n"
	var services, names []string
	for i := range s.Size {
		file += fmt.Sprintf("  s%d: {image: busybox, command: sh -c 'echo %s; exec sleep 1d', init: true}\n", i, s.Data(12))
		services = append(services, fmt.Sprint("shop_s", i))
		names = append(names, fmt.Sprintf("key%d-%x", i, s.Rand.Uint64()%0xffff))
	}
	s.WriteFile("stack.yaml", file)
	s.Run("stack", "deploy", "--detach", "--resolve-image", "never", "-c", "stack.yaml", "shop")
	s.Lab.Eventually(waitLimit, func() error {
		if out := s.Run("service", "ls"); strings.Count(out, " 1/1 ") != s.Size {
			return fmt.Errorf("not all services run:\n%s", out)
		}
		return nil
	})

	query := func(command string, args ...string) string {
		return s.Repeat(Row{"`" + command + "`", asFast}, append(strings.Fields(command), args...)...)
	}
	s.WantLines(query("service ls"), 1+s.Size)
	s.WantLines(query("service ps", services...), 1+s.Size)
	query("service inspect", services...)
	s.WantLines(query("service logs", services[0]), 1)
	s.WantLines(query("stack ls"), 2)
	s.WantLines(query("stack services", "shop"), 1+s.Size)
	s.WantLines(query("stack ps", "shop"), 1+s.Size)
	s.WantLines(query("node ls"), 2)
	s.WantLines(query("node ps"), 1+s.Size)
	query("node inspect", "self")

	for _, kind := range []string{"secret", "config"} {
		for _, name := range names {
			s.WriteFile("value", string(s.Data(2000)))
			s.Time(Row{"`" + kind + " create`", asFast}, kind, "create", name, "value")
		}
		s.WantLines(query(kind+" ls"), 1+s.Size)
		query(kind+" inspect", names...)
		s.WantLines(s.Time(Row{"`" + kind + " rm` of all", asFast}, append([]string{kind, "rm"}, names...)...), s.Size)
	}
}
