package e2e

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/certs"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// alertReceivers is a machine outside the cluster, with a web server and Debian's aiosmtpd.
type alertReceivers struct {
	t        *testing.T
	l        *lab.Lab
	addr     string
	ca       string
	mail     *lab.Process
	messages chan string // the texts of the webhook's POSTs
	beats    chan struct{}
}

func newAlertReceivers(t *testing.T, l *lab.Lab) *alertReceivers {
	t.Helper()
	h := l.Client("receiver")
	r := &alertReceivers{
		t: t, l: l, addr: h.Addr().String(), ca: filepath.Join(h.Dir(), "ca.pem"), messages: make(chan string, 100), beats: make(chan struct{}, 100),
	}

	script, err := os.ReadFile("testdata/mailserver.py")
	if err == nil {
		err = certs.Write(h.Dir(), h.Addr().AsSlice())
	}
	if err != nil {
		t.Fatal(err)
	}
	r.mail = h.Start("/usr/bin/python3", "-u", "-c", string(script), r.addr, h.Dir())

	var seen sync.Map
	mux := http.NewServeMux()
	mux.HandleFunc("GET /pulse/SECRET", func(http.ResponseWriter, *http.Request) { r.beats <- struct{}{} })
	mux.HandleFunc("POST /hook/SECRET", func(_ http.ResponseWriter, req *http.Request) {
		var m struct{ ID, Text string }
		if err := json.NewDecoder(req.Body).Decode(&m); err != nil {
			m.Text = err.Error()
		}
		// A sender that is killed before it has read the answer repeats its message.
		if _, isRepeated := seen.LoadOrStore(m.ID, true); !isRepeated {
			r.messages <- m.Text
		}
	})

	var listener net.Listener
	err = h.Do(func() (err error) {
		listener, err = net.Listen("tcp", r.addr+":80")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() { _ = http.Serve(listener, mux) }()

	r.awaitMail("listening")
	return r
}

// subscribe adds the alerts ops and mail.
func (r *alertReceivers) subscribe(h *lab.Host) {
	r.t.Helper()
	out, errOut, _ := phrase(r.t, h, "\ufeffhttp://"+r.addr+"/hook/SECRET\r", "alert", "add", "ops")
	wantMatch(r.t, "alert add", out+errOut, `Added alert ops \(webhook\)`)
	r.expect("^Test of the alert ops")

	// The mailbox that is gone fails the test, but must not keep later messages from the other.
	mailURL := "smtp://" + r.addr + "?from=me@example.com&to=gone@example.com,me+ops@example.com"
	fails(r.t, h, 1, `not added.* 550 `, "alert", "add", "mail", mailURL)
	h.MustMinictl("alert", "add", "mail", "--no-test", mailURL)
}

// expect checks the webhook's next message.
func (r *alertReceivers) expect(pattern string) {
	r.t.Helper()
	began := time.Now()
	select {
	case text := <-r.messages:
		r.t.Logf("after %s:\n%s", time.Since(began).Round(time.Second), text)
		wantMatch(r.t, "the next message", text, pattern)
		if strings.Contains(text, "SECRET") {
			r.t.Error("the message has a secret")
		}
	case <-time.After(patient):
		r.t.Fatalf("no message like %s", pattern)
	}
}

func (r *alertReceivers) awaitMail(text string) {
	r.t.Helper()
	r.l.Eventually(patient, func() error {
		if out := r.mail.Output(); !strings.Contains(out, text) {
			return errf("the mail server has not printed %q:\n%s", text, out)
		}
		return nil
	})
}

// TestAlerts kills the only voter of two hosts, so that the survivor has neither a leader nor a quorum.
func TestAlerts(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	r := newAlertReceivers(t, l)
	h1, h2 := pair(t, l)
	r.subscribe(h1)
	h1.MustMinictl("service", "create", "--quiet", "--name", "store", "--update-monitor", "1ms", "--mount", "src=data,dst=/data",
		"--constraint", "node.hostname==host1", "busybox", "sleep", "1d")

	h1.Halt()
	r.expect(`(?s)^ERROR: Host host1 is down\n.*no leader.*Service store .*From minictl on host2`)
	r.awaitMail("Subject: [minictl] Host host1 is down")
	r.awaitMail("To: <me+ops@example.com>")

	wantMatch(t, "the history", h2.MustMinictl("cluster", "status", "--history"), `ongoing +error +Host host1 is down`)
	h2.MustMinictl("alert", "silence", "1d")
	wantMatch(t, "alert ls", h2.MustMinictl("alert", "ls"), `\nops +webhook .* ago +silenced until`)
	fails(t, h2, 1, `remove alert ops`, "alert", "rm", "ops")

	if files, _, _ := h2.Run(t.Context(), "grep", "-rlD", "skip", "hook/SECRET", lab.DataRoot); files != "" {
		t.Errorf("the URL is in clear in %s", files)
	}
}

const slowStarter = `name: shop
services:
  web:
    image: busybox
    init: true
    restart: always
    command: sh -c 'sleep SECONDS; touch /ready; sleep 1d'
    healthcheck: {test: test -e /ready, interval: 2s, retries: 100}
    deploy: {update_config: {order: stop-first}}
`

// TestAlertsWithoutQuorum deploys and restarts all daemons, for which no message comes. Then it loses the leader, and the quorum with
// a restart of the last daemon. Each loss is one message.
func TestAlertsWithoutQuorum(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	r := newAlertReceivers(t, l)
	hosts := three(t, l)
	loadImages(t, hosts[1])
	loadImages(t, hosts[2])
	r.subscribe(hosts[0])

	// The first deploy lacks the replica for longer than any other problem may last.
	file := filepath.Join(hosts[0].Dir(), "compose.yml")
	for _, seconds := range []string{"45", "1"} {
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(slowStarter, "SECONDS", seconds)), 0o600); err != nil {
			t.Fatal(err)
		}
		hosts[0].MustMinictl("deploy", "-f", file)
	}

	awaitLeader := func() (index int) {
		l.Eventually(patient, func() error {
			out, _, _ := hosts[0].Minictl("node", "ls", "--format", "{{.ManagerStatus}}")
			index = slices.Index(lines(out), "Leader")
			if index < 0 || strings.Count(out, "Reachable") != 2 {
				return errf("the managers are %q", out)
			}
			return nil
		})
		return index
	}
	for _, h := range hosts { // as an upgrade does
		awaitLeader()
		h.RestartDaemon()
	}
	i := awaitLeader()
	leader, second, last := hosts[i], hosts[(i+1)%3], hosts[(i+2)%3]

	leader.Halt()
	r.expect("^ERROR: Host " + leader.Name() + " is down")

	l.Eventually(patient, func() error {
		if out := last.MustMinictl("cluster", "status", "--history"); !strings.Contains(out, " is down") {
			return errf("the history is\n%s", out)
		}
		return nil
	})
	second.Halt()
	last.RestartDaemon()
	r.expect("(?s)^ERROR: Host " + second.Name() + " is down.*no leader")
	r.awaitMail("Subject: [minictl] Host " + second.Name() + " is down")

	for _, h := range []*lab.Host{leader, second} {
		h.Boot()
		h.RestartDaemon()
	}
	r.expect(`^RESOLVED after \w+: Host host. is down`)
	l.Eventually(patient, func() error {
		out := leader.MustMinictl("cluster", "status", "--history")
		if strings.Contains(out, "ongoing") || strings.Count(out, " is down") != 2 {
			return errf("the history is\n%s", out)
		}
		t.Log("\n" + out)
		return nil
	})
}

// TestAlertsOfOneHost begins outside a cluster, and takes the URLs through a demotion, new keys and a restore.
func TestAlertsOfOneHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	r := newAlertReceivers(t, l)
	h := l.Host("host1")
	h.MustRun("install", "-D", r.ca, "/etc/ssl/certs/lab.pem")
	h.Daemon("--debug")
	loadImages(t, h)
	r.subscribe(h)

	const login, to = "me@example.com:SECRET%2F1@", "?to=you@example.com"
	h.MustMinictl("alert", "add", "starttls", "smtp://"+login+r.addr+to)
	h.MustMinictl("alert", "add", "tls", "smtps://"+login+r.addr+to)
	r.awaitMail("Subject: [minictl] Test of the alert starttls")
	r.awaitMail("Subject: [minictl] Test of the alert tls")
	fails(t, h, 1, `refused the user or the password`, "alert", "add", "wrong", "smtp://me@example.com:SECRET@"+r.addr+to)
	fails(t, h, 1, `never sent unencrypted`, "alert", "add", "wrong", "smtp://"+login+r.addr+":25"+to)

	h.MustMinictl("alert", "add", "pulse", "--heartbeat", "--no-test", "http://"+r.addr+"/pulse/SECRET")
	select {
	case <-r.beats:
	case <-time.After(patient):
		t.Fatal("no heartbeat")
	}

	runSick := func(on *lab.Host, name string) {
		on.MustMinictl("run", "-d", "--name", name, "--health-cmd", "echo SECRET; false", "--health-interval", "1s", "busybox", "sleep", "1d")
	}
	h.MustMinictl("alert", "add", "broken", "--no-test", "http://"+r.addr+"/gone/SECRET")
	runSick(h, "sick")
	r.expect(`(?s)^ERROR: Container sick .*\n    minictl --node host1 logs sick\n`)
	r.expect(`^WARNING: Alert broken cannot be delivered\n    minictl alert test broken\n`)
	wantMatch(t, "the status", h.MustMinictl("cluster", "status"), `404 Not Found`)
	h.MustMinictl("alert", "rm", "broken", "pulse")
	h.MustMinictl("rm", "-f", "sick")
	r.expect(`^RESOLVED .*Container sick .*\nRESOLVED .*Alert broken`)

	worker := start(t, l, "host2")
	join(t, h, worker)
	h.MustMinictl("node", "demote", "host2")
	h.MustMinictl("cluster", "ca", "rotate")
	runSick(worker, "remote")
	r.expect(`(?s)^ERROR: Container remote .*minictl --node host2 logs remote`)
	fails(t, worker, 1, `not a swarm manager`, "alert", "ls")
	wantNotStored(t, worker, "alert/ops")
	if log := h.Running().Output(); strings.Contains(log, "/SECRET") || strings.Contains(log, ":SECRET") {
		t.Error("the daemon has logged a URL")
	}

	backup := filepath.Join(h.Dir(), "cluster.age")
	if _, errOut, code := phrase(t, h, "correct horse", "cluster", "backup", backup); code != 0 {
		t.Fatal(errOut)
	}
	h.StopDaemon()
	h.MustRun("rm", "-r", lab.DataRoot+"/cluster")
	h.RestartDaemon()
	if _, errOut, code := phrase(t, h, "correct horse", "cluster", "restore", backup); code != 0 {
		t.Fatal(errOut)
	}
	h.MustMinictl("alert", "test", "ops")
	r.expect("^Test of the alert ops")
}
