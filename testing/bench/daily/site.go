package daily

import (
	"fmt"
	"strings"
)

// routesPart times a service with many names, each of which gets a certificate from the cluster's CA.
func routesPart() Part {
	return Part{Name: "routes", Usual: 190, Unit: "routes", Interfaces: []Interface{CLI}, Run: timeRoutes, HasNoPeer: true}
}

// siteService is a web server without a watch. It takes further keys.
const siteService = "services:\n  web: {command: httpd -f -h /www, init: true, restart: always, " +
	"deploy: {update_config: {monitor: 1ms}}, %s}\n"

func timeRoutes(s *Session) {
	var routes []string
	addRoutes := func(n int) {
		for range n {
			routes = append(routes, fmt.Sprintf("%s.internal:80", s.Data(12)))
		}
		s.WriteFile("compose.yaml", fmt.Sprintf(siteService, "image: busybox, tmpfs: /www, x-routes: ["+strings.Join(routes, ", ")+"]"))
	}

	timeDeploy := func(title string) {
		out := s.Time(Row{Title: title}, "deploy")
		newest := strings.TrimSuffix(routes[len(routes)-1], ":80")
		if !strings.Contains(out, newest) || strings.Contains(out, "does not answer") {
			s.Fatalf("%s: not all routes are served:\n%.2000s", title, out)
		}
	}

	addRoutes(s.Size)
	timeDeploy("first `deploy` of many routes")
	for range repeats {
		timeDeploy("unchanged `deploy` of many routes")
	}
	addRoutes(1)
	timeDeploy("`deploy` of one route more")
	s.WantLines(s.Repeat(Row{Title: "`route ls`"}, "route", "ls", "-q"), len(routes))
	s.Repeat(Row{Title: "`cluster status` with many routes"}, "cluster", "status")

	routes = nil
	addRoutes(s.Size)
	timeDeploy("`deploy` of other names for all routes")
	s.WantLines(s.Run("route", "ls", "-q"), len(routes))
	s.Time(Row{Title: "`compose down` of many routes"}, "compose", "down")
}

// sitesPart times many services, each with a route of its own.
func sitesPart() Part {
	return Part{Name: "sites", Usual: 10, Unit: "services", Interfaces: []Interface{CLI}, Run: timeSites, HasNoPeer: true}
}

func timeSites(s *Session) {
	file := "services:\n"
	for i := range s.Size {
		file += fmt.Sprintf(idleService, i, fmt.Sprintf("x-routes: ['%s.internal:80']", s.Data(12)))
	}
	s.WriteFile("compose.yaml", file)
	timeLargeProject(s, "a route for each service", s.Size, 1)
}

// siteFilesPart times the ways in which a project's files reach a replica: as assets that outlast a release, and as mounts.
func siteFilesPart() Part {
	return Part{Name: "site-files", Usual: 900, Unit: "files", Interfaces: []Interface{CLI, SSH}, Run: timeSiteFiles, HasNoPeer: true}
}

func timeSiteFiles(s *Session) {
	const fileSize = 2000
	countFiles := func(want int) {
		s.WantLines(s.Run("compose", "exec", "-T", "web", "find", "/www", "-type", "f"), want)
	}

	s.WriteFile("Dockerfile", "FROM busybox\nCOPY dist /www\n")
	s.WriteFile("compose.yaml", fmt.Sprintf(siteService, "build: ., x-assets: /www, x-routes: ['http://site.internal:80']"))
	s.WriteTree("dist/first", s.Size, fileSize)
	s.Run("deploy")
	s.Shell("rm -r dist/first")
	s.WriteTree("dist/second", s.Size, fileSize)
	s.Time(Row{Title: "`deploy` of new assets, without a watch"}, "deploy")
	countFiles(2 * s.Size)
	s.Run("compose", "down")

	for _, kind := range []struct{ name, keys string }{{"copy", "read_only: true, x-mount: copy"}, {"data", "x-mount: data"}} {
		files := s.WriteTree(kind.name, s.Size, fileSize)
		mount := fmt.Sprintf("{type: bind, source: ./%s, target: /www, %s}", kind.name, kind.keys)
		s.WriteFile("compose.yaml", fmt.Sprintf(siteService, "image: busybox, volumes: ["+mount+"]"))

		of := " of a `" + kind.name + "` mount"
		s.Time(Row{Title: "first `deploy`" + of}, "deploy")
		countFiles(s.Size)
		s.Repeat(Row{Title: "unchanged `deploy`" + of}, "deploy")
		if kind.name == "copy" { // the other kind ignores edits
			s.WriteFile(files[0], "edited")
			s.Time(Row{Title: "`deploy` of an edit" + of + ", without a watch"}, "deploy")
			s.wantInReplica("project", "cat /www/dir0/file0", "edited")
		}
		s.Run("compose", "down")
	}
}

// wantInReplica ends the session unless a command in a stack's service web prints this.
func (s *Session) wantInReplica(stack, command, want string) {
	if got := s.Run("compose", "-p", stack, "exec", "-T", "web", "sh", "-c", command); got != want {
		s.Fatalf("%s prints %.200q, want %q", command, got, want)
	}
}
