package daily

import (
	"fmt"
	"strings"
	"time"
)

// releaseWatch is how long minictl watches a release that it could roll back. Compose watches nothing, so the rows leave it out.
const releaseWatch = 5 * time.Second

const (
	targetUpdate  = 0.5 // for the deploy of an edit or a variable
	targetOverSSH = 0.7 // for a first deploy and for down
)

// deployPart times a project's life on one host.
func deployPart() Part {
	run := func(s *Session) { timeProject(s, "") }
	return Part{Name: "deploy-services", Usual: 3, Unit: "services", Interfaces: []Interface{CLI, SSH}, Run: run}
}

// clusterDeployPart is deployPart on three managers, beside compose on one host.
func clusterDeployPart() Part {
	run := func(s *Session) { timeProject(s, ", three hosts") }
	return Part{Name: "deploy-cluster", Usual: 3, Unit: "services", Hosts: 3, Interfaces: []Interface{CLI}, Run: run}
}

// replicasPart times the updates of one service with many replicas.
func replicasPart() Part {
	return Part{Name: "deploy-replicas", Usual: 1, Unit: "replicas", Interfaces: []Interface{CLI}, Run: timeReplicas}
}

// dockerComposePart times Docker's own compose on minictl.
func dockerComposePart() Part {
	return Part{Name: "docker-compose", Usual: 3, Unit: "services", Interfaces: []Interface{DockerClient}, Run: timeDockerCompose}
}

// project is a compose project in the session's directory. Its service web is built from a page. Its applications log that page and
// the variable that they share when they start.
type project struct {
	*Session
	replicas int // of web
	backends int // the applications beside web

	page, setting string
}

const (
	databaseService = `  db:
    image: busybox
    command: httpd -f -p 5432 -h /etc
    init: true
    restart: always
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:5432/hostname"], interval: 1s}
`
	applicationService = `  %s:
    %s
    command: sh -c 'echo started with $$SETTING $$(cat /www/index.html 2>/dev/null); exec httpd -f -p 80'
    init: true
    restart: always
    environment: {SETTING: "${SETTING}"}
`
	needsDatabase = "    depends_on: {db: {condition: service_healthy}}\n"
)

// newProject writes a project. Unless web is its only service, it has a database, for which the applications wait.
func newProject(s *Session, services, replicas int) *project {
	p := &project{Session: s, replicas: replicas, backends: max(services-2, 0)}
	file := "services:\n" + fmt.Sprintf(applicationService, "web", "build: .") + fmt.Sprintf("    scale: %d\n", replicas)
	if replicas == 1 {
		file += "    ports: [\"8088:80\"]\n" // compose cannot give one port to several replicas
	}
	if services > 1 {
		file += needsDatabase + databaseService
		for i := range p.backends {
			file += fmt.Sprintf(applicationService, fmt.Sprint("backend", i), "image: busybox") + needsDatabase
		}
		file += "volumes: {data: {}}\n"
	}

	s.WriteFile("compose.yaml", file)
	s.WriteFile("Dockerfile", "FROM busybox\nCOPY index.html /www/\n")
	p.editPage()
	p.setVariable(string(s.Data(12)))
	return p
}

func (p *project) editPage() {
	p.page = string(p.Data(12))
	p.WriteFile("index.html", p.page)
}

func (p *project) setVariable(value string) {
	p.setting = value
	p.WriteFile(".env", "SETTING="+value+"\n")
}

// deployCommand returns the arguments that build and run the project.
func (p *project) deployCommand() []string {
	if p.HasMinictlClient() {
		return []string{"deploy"}
	}
	return []string{"compose", "up", "-d", "--build"}
}

// timeLessWatch times a command that replaces replicas, less minictl's watch.
func (s *Session) timeLessWatch(row Row, args ...string) {
	cost := s.CostOf(func() { s.Run(args...) })
	if s.HasMinictlClient() {
		if cost.Wall < releaseWatch {
			s.Fatalf("%s: the release was not watched: the command has ended after %s", row.Title, cost.Wall)
		}
		cost.Wall -= releaseWatch
	}
	s.Record(row, cost)
}

// timeUpdate is timeLessWatch, and checks that the new replicas have started.
func (p *project) timeUpdate(row Row, args ...string) {
	p.timeLessWatch(row, args...)
	p.awaitStarts()
}

// awaitStarts waits until the last line of each application has the present variable, and that of each replica of web the page too.
func (p *project) awaitStarts() {
	p.Lab.Eventually(waitLimit, func() error {
		logs := p.Run("compose", "logs", "--tail", "1")
		all, web := strings.Count(logs, "started with "+p.setting), strings.Count(logs, p.setting+" "+p.page)
		if all < p.replicas+p.backends || web < p.replicas {
			return fmt.Errorf("not all applications have started with %s and %s:\n%.2000s", p.setting, p.page, logs)
		}
		return nil
	})
}

// timeProject times all commands on a project. where ends the titles of the rows.
func timeProject(s *Session, where string) {
	p := newProject(s, s.Size, 1)
	firstRow, downRow := Row{"first `deploy`" + where, asFast}, Row{"`compose down`" + where, asFast}
	if s.Interface == SSH {
		firstRow, downRow = Row{"first `deploy` from afar", targetOverSSH}, Row{"`compose down` from afar", targetOverSSH}
	}

	s.Time(firstRow, p.deployCommand()...)
	p.awaitStarts()
	s.Time(Row{"unchanged `deploy`" + where, asFast}, p.deployCommand()...)

	p.editPage()
	p.timeUpdate(Row{"`deploy` of an edited line, less the watch" + where, targetUpdate}, p.deployCommand()...)
	earlier := p.setting
	p.setVariable(string(s.Data(12)))
	p.timeUpdate(Row{"`deploy` of a shared variable, less the watch" + where, targetUpdate}, p.deployCommand()...)

	// With compose, going back is a deploy of the earlier files.
	p.setVariable(earlier)
	rollback := []string{"compose", "up", "-d"}
	if s.HasMinictlClient() {
		rollback = []string{"stack", "rollback", "project"}
	}
	p.timeUpdate(Row{"rollback, less the watch" + where, asFast}, rollback...)

	p.timeQueries(where)
	s.Time(Row{"`compose restart`" + where, asFast}, "compose", "restart")
	s.WantLines(s.Run("compose", "ps", "-q", "--status", "running"), s.Size)
	s.Time(downRow, "compose", "down")
	s.WantLines(s.Run("ps", "-aq"), 0)
}

// timeQueries times the commands that change no service.
func (p *project) timeQueries(where string) {
	p.WantLines(p.Repeat(Row{"`compose ps`" + where, asFast}, "compose", "ps"), 1+p.Size)
	p.Repeat(Row{"`compose logs --tail 10`" + where, asFast}, "compose", "logs", "--tail", "10")

	readPage := []string{"-T", "web", "cat", "/www/index.html"}
	inReplica := p.Repeat(Row{"`compose exec`" + where, asFast}, append([]string{"compose", "exec"}, readPage...)...)
	inOneOff := p.Time(Row{"`compose run --rm`" + where, asFast}, append([]string{"compose", "run", "--rm"}, readPage...)...)
	if inReplica != p.page || !strings.HasSuffix(inOneOff, p.page) {
		p.Fatalf("exec shows the page %q, and run %q; want %q", inReplica, inOneOff, p.page)
	}
}

func timeReplicas(s *Session) {
	p := newProject(s, 1, s.Size)
	s.Time(Row{"first `deploy` of one service", asFast}, p.deployCommand()...)
	p.awaitStarts()

	p.editPage()
	p.timeUpdate(Row{"`deploy` of its edited line, less the watch", targetUpdate}, p.deployCommand()...)
	p.setVariable(string(s.Data(12)))
	p.timeUpdate(Row{"`deploy` of its variable, less the watch", targetUpdate}, p.deployCommand()...)
	p.editPage()
	p.timeUpdate(Row{"`compose up -d --build` of its edited line, less the watch", targetUpdate}, "compose", "up", "-d", "--build")
}

func timeDockerCompose(s *Session) {
	p := newProject(s, s.Size, 1)
	s.Time(Row{"first `docker compose up -d`", asFast}, p.deployCommand()...)
	p.awaitStarts()
	p.editPage()
	p.timeUpdate(Row{"`docker compose up -d --build` of an edited line", asFast}, p.deployCommand()...)
	p.timeQueries(" by Docker's compose")
	s.Time(Row{"`docker compose down`", asFast}, "compose", "down")
	s.WantLines(s.Run("ps", "-aq"), 0)
}
