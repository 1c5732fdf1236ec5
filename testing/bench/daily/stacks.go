package daily

import (
	"fmt"
	"strings"
	"time"
)

// stacksPart times the commands that look at a whole cluster, and one stack's commands among many stacks.
func stacksPart() Part {
	return Part{Name: "stacks", Usual: 5, Unit: "stacks", Hosts: 3, Interfaces: []Interface{CLI}, Run: timeStacks, HasNoPeer: true}
}

const stackWithData = `services:
  web:
    image: busybox
    command: httpd -f -h /data
    init: true
    restart: always
    environment: {SETTING: "${SETTING:-none}"}
    volumes: ["data:/data"]
    x-routes: ["http://${COMPOSE_PROJECT_NAME}.internal:80"]
    deploy: {update_config: {monitor: 1ms}}
volumes: {data: {}}
`

func timeStacks(s *Session) {
	const idlePeriod = 20 * time.Second
	s.WriteFile("compose.yaml", stackWithData)
	var last string
	for i := range s.Size {
		last = fmt.Sprintf("app%d-%x", i, s.Rand.Uint64()%0xffff)
		s.Time(Row{Title: "first `deploy` of another stack"}, "deploy", "-p", last)
	}

	// No condition ends this wait: the period itself is what is measured.
	idle := s.CostOf(func() { time.Sleep(idlePeriod) })
	s.Record(Row{Title: "processor time of 20 idle seconds"}, Cost{Wall: idle.CPU, CPU: idle.CPU})

	query := func(command string, args ...string) string {
		return s.Repeat(Row{Title: "`" + command + "` among stacks"}, append(strings.Fields(command), args...)...)
	}
	s.WantLines(query("stack ls"), 1+s.Size)
	s.WantLines(query("service volumes"), 1+s.Size)
	s.WantLines(query("route ls", "-q"), s.Size)
	s.WantLines(query("cluster ps"), 1+s.Size)
	query("cluster status")
	query("cluster stats")
	query("volume copies")
	query("stack history", last)
	var setting string
	for range repeats {
		setting = string(s.Data(12))
		s.Time(Row{Title: "`env set` among stacks"}, "env", "set", "-p", last, "SETTING="+setting)
	}
	query("env ls", "-p", last)
	s.TimeShell(Row{Title: "`doctor` among stacks"}, `"$CLI" doctor || [ $? = 1 ]`) // it finds fault with a lab's hosts
	s.Time(Row{Title: "`deploy` of a variable among stacks, without a watch"}, "deploy", "-p", last)
	s.wantInReplica(last, "echo $SETTING", setting+"\n")
	s.Time(Row{Title: "`stack files` among stacks"}, "stack", "files", last, "-o", "files")

	s.WriteFile("phrase", string(s.Data(30)))
	s.Time(Row{Title: "`cluster backup`"}, "cluster", "backup", "--passphrase-file", "phrase", "cluster.age")
	s.Time(Row{Title: "`compose down -v` among stacks"}, "compose", "-p", last, "down", "-v", "--yes")
	s.WantLines(s.Run("stack", "ls"), s.Size)
}
