package e2e

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/minictl/minictl/testing/lab"
)

// TestServiceAddress has a container on each of two hosts answer for one service, by its name and its address, while daemons
// restart and one of the two ends.
func TestServiceAddress(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	const vip = "10.0.0.50"
	h1.MustMinictl("network", "create", "-d", "overlay", "shop")
	network := strings.TrimSpace(h1.MustMinictl("network", "inspect", "-f", "{{.Id}}", "shop"))
	hosts := []*lab.Host{h1, h2}
	for _, h := range hosts {
		h.MustMinictl("run", "-d", "--name", "replica-"+h.Name(), "--network", "shop", "busybox", "sh", "-c", "echo "+h.Name()+" > /index.html; exec httpd -f -p 80 -h /")
		h.MustMinictl("run", "-d", "--name", "client-"+h.Name(), "--network", "shop", "busybox", "sleep", "600")
		awaitListener(t, l, h, "replica-"+h.Name(), 80)
	}
	wantResolve(t, h1, "client-host1", "web", "")

	for _, h := range hosts { // a restarted daemon resumes the stored service membership
		h.StopDaemon()
		serves(t, h.Path("/var/lib/minictl/state.db"), "replica-"+h.Name(), map[string]any{
			"id": "service1", "name": "web", "networks": []any{map[string]any{"id": network, "names": []string{"web", "www"}, "vip": vip}},
		})
		h.Daemon()
	}

	answers := func(h *lab.Host, url string) string {
		return strings.Join(strings.Fields(h.MustMinictl("exec", "client-"+h.Name(), "sh", "-c", "for i in 1 2 3 4; do timeout 5 wget -q -O - "+url+" || echo lost; done")), " ")
	}

	for _, h := range hosts {
		l.Eventually(soon, func() error {
			if got := answers(h, "http://"+vip+"/"); strings.Count(got, "host1") != 2 || strings.Count(got, "host2") != 2 {
				return errf("on %s answer %s", h.Name(), got)
			}
			return nil
		})

		wantResolve(t, h, "client-"+h.Name(), "web", vip)
		wantResolve(t, h, "client-"+h.Name(), "www", vip)
		tasks := h.MustMinictl("exec", "client-"+h.Name(), "nslookup", "-type=a", "tasks.web")
		for _, o := range hosts {
			if a := address(t, o, "replica-"+o.Name(), "shop").String(); !strings.Contains(tasks, a) {
				t.Errorf("%s: tasks.web lacks %s: %s", h.Name(), a, tasks)
			}
		}
		wantMatch(t, "ping", h.MustMinictl("exec", "client-"+h.Name(), "ping", "-c", "1", "web"), ` 0% packet loss`)
	}
	wantMatch(t, "who has just begun", h1.MustMinictl("run", "--rm", "--network", "shop", "busybox", "wget", "-q", "-O", "-", "http://web/"), `host[12]`)

	// A daemon's restart loses nothing.
	h1.MustMinictl("run", "-d", "--name", "asker", "--network", "shop", "busybox", "sh", "-c",
		"while [ ! -e /end ]; do timeout 5 wget -q -O - http://"+vip+"/ || echo lost; done")
	for _, h := range hosts {
		h.StopDaemon()
		h.RestartDaemon()
	}
	// From outside, because the container's end would kill an exec that has yet to exit.
	h1.MustRun("touch", "/proc/"+strings.TrimSpace(h1.MustMinictl("inspect", "-f", "{{.State.Pid}}", "asker"))+"/root/end")
	h1.MustMinictl("wait", "asker")
	if out := h1.MustMinictl("logs", "asker"); strings.Contains(out, "lost") || !strings.Contains(out, "host2") {
		t.Errorf("requests were lost while daemons restarted: %d of %d", strings.Count(out, "lost"), strings.Count(out, "\n"))
	}

	h1.MustMinictl("rm", "-f", "replica-host1")
	for _, h := range hosts {
		if got := answers(h, "http://web/"); got != "host2 host2 host2 host2" {
			t.Errorf("%s: when rm has returned answer %s", h.Name(), got)
		}
	}
}

// serves records, while the daemon is stopped, that a container is a service's back end.
func serves(t *testing.T, path, name string, service map[string]any) {
	t.Helper()
	db, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	err = db.Update(func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte("containers"))
		return b.ForEach(func(k, v []byte) error {
			var r map[string]map[string]any
			if err := json.Unmarshal(v, &r); err != nil || r["spec"]["name"] != name {
				return err
			}
			r["status"]["serves"] = service
			v, err := json.Marshal(r)
			if err != nil {
				return err
			}
			return b.Put(k, v)
		})
	})
	if err != nil {
		t.Fatal(err)
	}
}
