package swarm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// option is one setting of a service: the flags that create a service with it, add it, and take it away.
type option struct{ create, add, remove string }

// scalar is an option that an update overwrites.
func scalar(flag, value, other string) option {
	return option{"--" + flag + "=" + value, "--" + flag + "=" + value, "--" + flag + "=" + other}
}

// listed is an option that an update adds and removes.
func listed(flag, value, key string) option {
	return option{"--" + flag + " " + value, "--" + flag + "-add " + value, "--" + flag + "-rm " + key}
}

// options go together in any combination, and their outcome does not depend on where the replicas are. The remaining flags
// are in the written scenarios.
var options = []option{
	{"--cap-add NET_ADMIN", "--cap-add NET_ADMIN", "--cap-drop NET_ADMIN"},
	{"--cap-drop MKNOD", "--cap-drop MKNOD", "--cap-add MKNOD"},
	{health, health, "--no-healthcheck"},
	{logging, logging, "--log-driver json-file"},
	listed("config", "source=@config,target=/run/secrets/config,mode=0444", "@config"),
	listed("constraint", "node.platform.os==linux", "node.platform.os==linux"),
	listed("container-label", "tier=back", "tier"),
	listed("dns", "192.168.66.1", "192.168.66.1"),
	listed("dns-option", "timeout:3", "timeout:3"),
	listed("dns-search", "example.test", "example.test"),
	listed("env", "WHO={{.Service.Name}}", "WHO"),
	listed("group", "users", "users"),
	listed("host", "extra.test:192.168.66.1", "extra.test"),
	listed("label", "owner=shop", "owner"),
	listed("mount", "type=tmpfs,dst=/mnt/tmp,tmpfs-size=1m", "/mnt/tmp"),
	listed("mount", "type=bind,src=$FILES,dst=/mnt/files,readonly", "/mnt/files"),
	listed("mount", "type=volume,dst=/mnt/anonymous", "/mnt/anonymous"),
	listed("network", "@plain", "@plain"),
	listed("network", "name=@attachable,alias=@alias", "@attachable"),
	listed("network", "@internal", "@internal"),
	listed("network", "@subnet", "@subnet"),
	listed("placement-pref", "spread=node.labels.rack", "spread=node.labels.rack"),
	listed("secret", "source=@secret,target=key,uid=33,gid=33,mode=0440", "@secret"),
	listed("sysctl", "net.core.somaxconn=777", "net.core.somaxconn"),
	listed("ulimit", "core=1024:2048", "core"),
	scalar("endpoint-mode", "dnsrr", "vip"),
	scalar("entrypoint", "'sh /bin/app'", "/bin/app"),
	scalar("hostname", "on-{{.Service.Name}}", "''"),
	scalar("init", "true", "false"),
	scalar("isolation", "default", "default"),
	scalar("limit-cpu", "0.5", "0"),
	scalar("limit-memory", "64m", "0"),
	scalar("limit-pids", "100", "0"),
	scalar("read-only", "true", "false"),
	scalar("reserve-cpu", "0.01", "0"),
	scalar("reserve-memory", "8m", "0"),
	scalar("restart-condition", "on-failure", "any"),
	scalar("restart-max-attempts", "50", "0"),
	scalar("restart-window", "1m", "0s"),
	scalar("rollback-delay", "100ms", "0s"),
	scalar("rollback-failure-action", "continue", "pause"),
	scalar("rollback-max-failure-ratio", "0.5", "0"),
	scalar("rollback-order", "start-first", "stop-first"),
	scalar("rollback-parallelism", "0", "2"),
	scalar("stop-grace-period", "3s", "20s"),
	scalar("stop-signal", "SIGUSR1", "SIGTERM"),
	scalar("tty", "true", "false"),
	scalar("update-delay", "100ms", "0s"),
	scalar("update-failure-action", "rollback", "continue"),
	scalar("update-max-failure-ratio", "0.5", "0"),
	scalar("update-order", "start-first", "stop-first"),
	scalar("update-parallelism", "0", "2"),
	scalar("user", "www-data", "0:0"),
	scalar("workdir", "/tmp", "/"),
}

const (
	health  = "--health-cmd true --health-interval 2s --health-retries 9 --health-timeout 30s --health-start-period 1s"
	logging = "--log-driver local --log-opt max-size=1m"

	// brisk shortens the waits that are five seconds by default.
	brisk = "--update-monitor 500ms --rollback-monitor 500ms --restart-delay 500ms"

	// fixtures creates what the options refer to.
	fixtures = `network create -d overlay @plain
network create -d overlay --attachable @attachable
network create -d overlay --internal @internal
network create -d overlay --subnet 10.77.%d.0/24 --label kind=fixed @subnet
secret create @secret $FILES/text
config create @config $FILES/text
`
)

// everyOption returns a scenario that creates a service with all options, takes them away, and adds them again.
func everyOption() string {
	var create, add, remove string
	for _, o := range options {
		create, add, remove = create+" "+o.create, add+" "+o.add, remove+" "+o.remove
	}

	return fmt.Sprintf(fixtures, 1) +
		"service create --name @all " + brisk + create + " app:1\n" +
		"service update" + remove + " @all\n" +
		"service update" + add + " @all\n"
}

// walk generates random steps. It remembers just enough to generate only those that Swarm accepts.
type walk struct {
	*rand.Rand
	services []*model
	created  int
	drained  string
}

// model is what a walk knows of a service.
type model struct {
	name          string
	global        bool
	now, previous []bool // which options are set
}

// randomScenario returns a scenario that depends only on its arguments.
func randomScenario(seed uint64, steps int) string {
	w := &walk{Rand: rand.New(rand.NewPCG(seed, 0))}
	var lines []string
	for range steps {
		lines = append(lines, w.next())
	}
	if w.drained != "" {
		lines = append(lines, w.drain())
	}
	return fmt.Sprintf(fixtures, 100+seed%100) + strings.Join(lines, "\n") + "\n"
}

func (w *walk) next() string {
	if len(w.services) < 2 {
		return w.create()
	}

	i := w.IntN(len(w.services))
	m := w.services[i]
	switch n := w.IntN(12); {
	case n == 0:
		w.services = slices.Delete(w.services, i, i+1)
		return "service rm " + m.name
	case n == 1:
		return "reboot " + w.host()
	case n == 2:
		return w.drain()
	case n == 3:
		return "kill " + m.name
	case n == 4 && len(w.services) < 4:
		return w.create()
	case (n == 5 || n == 6) && !m.global:
		m.previous = slices.Clone(m.now)
		return fmt.Sprintf("service scale -d %s=%d", m.name, w.IntN(5))
	case (n == 7 || n == 8) && m.previous != nil:
		m.now, m.previous = m.previous, nil
		return "service rollback -d " + m.name
	}
	return w.update(m)
}

// host spares host1, which takes the commands.
func (w *walk) host() string { return fmt.Sprint("host", 2+w.IntN(2)) }

func (w *walk) drain() string {
	if host := w.drained; host != "" {
		w.drained = ""
		return "node update --availability active " + host
	}

	w.drained = w.host()
	return "node update --availability drain " + w.drained
}

func (w *walk) create() string {
	w.created++
	m := &model{name: fmt.Sprint("@s", w.created), global: w.IntN(4) == 0, now: make([]bool, len(options))}
	w.services = append(w.services, m)

	flags := "--mode global"
	if !m.global {
		flags = fmt.Sprint("--replicas ", 1+w.IntN(3))
	}

	for i, o := range options {
		if m.now[i] = w.IntN(4) == 0; m.now[i] {
			flags += " " + o.create
		}
	}
	return fmt.Sprintf("service create -d --name %s %s %s app:1", m.name, brisk, flags)
}

func (w *walk) update(m *model) string {
	m.previous = slices.Clone(m.now)
	flags := []string{"", "", " --force", " --image app:2"}[w.IntN(4)]

	for _, i := range w.Perm(len(options))[:1+w.IntN(4)] {
		if strings.HasPrefix(options[i].add, "--endpoint-mode") { // Swarm's DNS may keep the old virtual address for good
			continue
		}

		if m.now[i] = !m.now[i]; m.now[i] {
			flags += " " + options[i].add
		} else {
			flags += " " + options[i].remove
		}
	}
	return "service update -d" + flags + " " + m.name
}
