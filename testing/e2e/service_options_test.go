package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// optionsLab is a manager and a worker, with a network and a client on it.
type optionsLab struct {
	*testing.T
	l               *lab.Lab
	manager, worker *lab.Host
}

// TestRunOptions runs services with what compose files say and Swarm cannot. They begin on the worker, whose records are checked.
func TestRunOptions(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	o := optionsLab{t, l, start(t, l, "host1"), start(t, l, "host2")}
	o.manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, o.manager, o.worker)
	o.manager.MustMinictl("network", "create", "-d", "overlay", "--subnet", "172.20.0.0/24", "shop")

	o.createAll()
	o.manager.MustMinictl("run", "-d", "--name", "client", "--network", "shop", "--init", "busybox", "sleep", "inf")
	o.answers(o.worker)
	o.hasItsSettings()
	o.portIsPrivate()
	fails(t, o.manager, 1, "can run only one replica", "service", "scale", "-d", "db=2")

	// The name and the address pass to a successor on the same host, on another, and on from one that is dead.
	was := o.worker.MustMinictl("inspect", "-f", "{{.Id}}", "database")
	o.update("--force")
	l.Eventually(patient, func() error {
		if now, _, _ := o.worker.Minictl("inspect", "-f", "{{.Id}}", "database"); now == was || now == "" {
			return errf("the name is still with %q", now)
		}
		return nil
	})
	o.answers(o.worker)

	o.update("--constraint-rm", "node.hostname==host2", "--constraint-add", "node.hostname==host1")
	o.answers(o.manager)
	o.update("--constraint-rm", "node.hostname==host1", "--constraint-add", "node.hostname==host2")
	o.answers(o.worker)

	o.update("--constraint-rm", "node.hostname==host2")
	o.worker.Halt()
	o.answers(o.manager)
}

func (o optionsLab) createAll() {
	const script = `mkdir -p /run/site/bin && cd /run/site && printf '#!/bin/sh\necho ran' > bin/run && chmod 750 bin/run && chown 5:6 bin/run &&
		ln -s bin/run link && tar czf ../site.tgz .`
	o.manager.MustRun("sh", "-c", script)
	o.manager.MustMinictl("config", "create", "--label", "io.minictl.archive=true", "site", "/run/site.tgz")
	o.api("/secrets/create", `{"Name": "no-secret", "Labels": {"io.minictl.empty": "true"}}`)
	o.api("/configs/create", `{"Name": "no-config", "Labels": {"io.minictl.empty": "true"}}`)

	create := func(name, options string, args ...string) {
		o.manager.MustMinictl(append([]string{
			"service", "create", "-d", "--name", name, "--init", "--restart-delay", "100ms", "--update-monitor", "100ms",
			"--update-order", "start-first", "--container-label", "io.minictl.run-options=" + options,
		}, args...)...)
	}

	create("side", `{"HostConfig": {"NetworkMode": "service:db", "PidMode": "service:db"}}`,
		"--stop-signal", "KILL", "--env", "HOST={{.Node.Hostname}}", "busybox", "sh", "-c", "echo $HOST > /tmp/host; exec httpd -f -p 81 -h /tmp")
	o.l.Eventually(soon, func() error {
		if out := o.manager.MustMinictl("service", "ps", "--no-trunc", "side"); !strings.Contains(out, "service db, which has none running") {
			return errf("side does not say why it waits: %s", out)
		}
		return nil
	})

	create("db", `{
		"Name": "database",
		"Config": {"Domainname": "example.test"},
		"HostConfig": {"ShmSize": 1048576, "Tmpfs": {"/scratch": "size=2m"}, "Devices": [{"PathOnHost": "/dev/zero", "PathInContainer": "/dev/own"}],
			"PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "5432"}]}},
		"Endpoints": {"shop": {"IPAMConfig": {"IPv4Address": "172.20.0.2"}, "MacAddress": "02:00:00:00:00:07"}}}`,
		"--network", "shop", "--constraint", "node.hostname==host2", "--config", "site", "--config", "no-config", "--secret", "no-secret",
		"--env", "HOST={{.Node.Hostname}}", "busybox", "sh", "-c", "echo $HOST | tee /tmp/host; exec httpd -f -h /tmp")
}

// api posts a request.
func (o optionsLab) api(path, body string) {
	o.Helper()
	resp, err := o.manager.HTTP().Post("http://host"+path, "application/json", strings.NewReader(body))
	if err != nil {
		o.Fatal(err)
	}
	if resp.Body.Close(); resp.StatusCode >= 300 {
		o.Fatalf("%s: %s", path, resp.Status)
	}
}

func (o optionsLab) update(args ...string) {
	o.manager.MustMinictl(append([]string{"service", "update", "-d", "db"}, args...)...)
}

// answers waits until db and the service that joins it answer from a host, by each of db's names and by its address.
func (o optionsLab) answers(h *lab.Host) {
	o.Helper()
	const script = `for at in 172.20.0.2 172.20.0.2:81 database db; do timeout 2 wget -qO- http://$at/host || exit; done`
	o.l.Eventually(patient, func() error {
		if out, errs, _ := o.manager.Minictl("exec", "client", "sh", "-c", script); out != strings.Repeat(h.Name()+"\n", 4) {
			return errf("want %s, got %q %s\n%s", h.Name(), out, errs, o.manager.MustMinictl("service", "ps", "--no-trunc", "db", "side"))
		}
		return nil
	})
}

func (o optionsLab) hasItsSettings() {
	const script = `cat /proc/sys/kernel/domainname /sys/class/net/eth0/address; df -k /dev/shm /scratch; ls /dev/own; /site/link
		stat -c '%a %u:%g' /site/bin/run; touch /site/new 2>&1; wc -c /no-config /run/secrets/no-secret; pidof httpd`
	wantMatch(o.T, "the container", o.worker.MustMinictl("exec", "database", "sh", "-c", script),
		`(?s)^example\.test\n02:00:00:00:00:07\n.* 1024 .* 2048 .*/dev/own\nran\n750 5:6\n.*Read-only.* 0 total\n\d+ \d+`)

	wantMatch(o.T, "logs", o.worker.MustMinictl("logs", "database"), `^host2\n$`)
	wantMatch(o.T, "ps", o.worker.MustMinictl("ps", "--format", "{{.Names}} {{.Ports}}"), `(?m)^database 127\.0\.0\.1:5432->80/tcp`)
}

func (o optionsLab) portIsPrivate() {
	wantMatch(o.T, "on its own host", fetch(o.T, o.worker, "http://127.0.0.1:5432/host"), "host2")
	for _, to := range []string{"127.0.0.1", o.manager.Addr().String(), o.worker.Addr().String()} {
		_, errs, _ := o.manager.Minictl("run", "--rm", "--network", "host", "busybox", "wget", "-qO-", "http://"+to+":5432/host")
		wantMatch(o.T, "from host1 to "+to, errs, "refused")
	}

	if out := o.manager.MustMinictl("service", "ls") + o.manager.MustMinictl("service", "ps", "db"); strings.Contains(out, "*:5432") {
		o.Errorf("the port shows as open to all:\n%s", out)
	}
}
