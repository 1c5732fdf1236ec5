package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestFirstService types what the documentation shows, as it stands. The image was made on one host, and runs on all.
func TestFirstService(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	hosts := three(t, l)
	h1, h2, h3 := hosts[0], hosts[1], hosts[2]
	client := l.Host("client")

	for _, v := range []string{"1", "2"} {
		h1.MustMinictl("run", "--name", "src"+v, "busybox", "sh", "-c", "mkdir /www; echo version "+v+" > /www/index.html")
		h1.MustMinictl("commit", "--change", `CMD ["httpd", "-f", "-v", "-p", "80", "-h", "/www"]`, "src"+v, "shop:"+v)
	}

	version := func(want string) {
		t.Helper()
		for _, h := range hosts {
			if got := fetch(t, client, "http://"+h.Addr().String()+"/"); got != "version "+want+"\n" {
				t.Errorf("%s answers %q, want version %s", h.Name(), got, want)
			}
		}
	}

	h1.MustMinictl("network", "create", "-d", "overlay", "shop")
	_, said, code := h1.Minictl(strings.Fields("service create --name web --replicas 3 --network shop -p 80:80 --update-order start-first shop:1")...)
	if code != 0 || said != "" {
		t.Fatalf("service create: code %d: %s", code, said)
	}
	version("1")
	h1.MustMinictl("service", "update", "--image", "shop:2", "web")
	version("2")
	nodes := h2.MustDocker("service", "ps", "--filter", "desired-state=running", "--format", "{{.Image}} {{.Node}}", "web")
	for _, h := range hosts {
		wantMatch(t, "a replica on each host", nodes, `(?m)^shop:2 `+h.Name()+`$`)
	}

	// A failing update stops no replica, and is reported.
	out, said, _ := h2.Minictl("service", "update", "--args", "sh -c 'echo no such shop; exit 3'", "--update-failure-action", "rollback", "web")
	wantMatch(t, "a failed update", out+said, `(?s)A replica of web failed on host\d: task: non-zero exit \(3\)\nno such shop.*web was rolled back`)
	version("2")
	if still := h2.MustDocker("service", "ps", "--filter", "desired-state=running", "--format", "{{.Image}} {{.Node}}", "web"); still != nodes {
		t.Errorf("before it was\n%safterwards\n%s", nodes, still)
	}

	logs := h3.Start("docker", "-H", "unix://"+lab.Socket, "service", "logs", "-f", "web")
	l.Eventually(soon, func() error {
		for _, h := range hosts {
			if !regexp.MustCompile(`(?m)^web\.\d\.\w+@` + h.Name() + ` +\| .*response:200`).MatchString(logs.Output()) {
				return errf("no line of %s in\n%s", h.Name(), logs.Output())
			}
		}
		return nil
	})

	if err := logs.Kill(); err != nil {
		t.Error(err)
	}

	h3.MustDocker("service", "scale", "web=5")
	wantMatch(t, "service ls", h3.MustDocker("service", "ls"), ` 5/5 `)
	h3.MustDocker("service", "rollback", "web")
	wantMatch(t, "service ls", h3.MustDocker("service", "ls"), ` \d/3 `) // stopping replicas still count

	const stack = "services: {idle: {image: busybox, depends_on: [idle], networks: [shop], deploy: {replicas: 0}}}\n" +
		"networks: {shop: {external: true}}"
	bin, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}
	_, said, code = h2.RunInput(t.Context(), stack, bin, "stack", "deploy", "-d", "--resolve-image", "never", "-c", "-", "more")
	if code != 0 || !strings.Contains(said, "WARNING: services.idle.depends_on") {
		t.Errorf("a stack on an external network: code %d: %s", code, said)
	}
}

// TestVotingStack deploys docker's example of a stack, changes it, removes it, and has it back at once.
func TestVotingStack(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	hosts := three(t, l)
	client := l.Host("client")
	file, err := os.ReadFile("testdata/docker-stack.yml")
	if err != nil {
		t.Fatal(err)
	}

	changed := filepath.Join(t.TempDir(), "docker-stack.yml")
	text := strings.NewReplacer("cats or dogs", "tabs or spaces", "replicas: 2", "replicas: 3").Replace(string(file))
	if err := os.WriteFile(changed, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	original, err := filepath.Abs("testdata/docker-stack.yml")
	if err != nil {
		t.Fatal(err)
	}

	// up waits until all services have what they want, and asks each host for the pages.
	up := func(votes, question string) {
		t.Helper()
		l.Eventually(patient, func() error {
			out := hosts[1].MustDocker("stack", "services", "--format", "{{.Name}} {{.Replicas}}", "vote")
			for _, want := range []string{"vote_db 1/1", "vote_redis 1/1", "vote_result 1/1", "vote_visualizer 3/3", "vote_vote " + votes, "vote_worker 1/1"} {
				if !strings.Contains(out, want+"\n") {
					return errf("want %s:\n%s%s", want, out, hosts[1].MustDocker("stack", "ps", "--no-trunc", "vote"))
				}
			}
			return nil
		})

		for _, h := range hosts {
			for port, want := range map[string]string{"5000": question, "5001": "votes\n", "8080": "seen\n"} {
				l.Eventually(soon, func() error { // an update that stops first leaves gaps
					got, errs, _ := client.Run(deadline(), "wget", "-qO-", "http://"+h.Addr().String()+":"+port+"/")
					if got != want {
						return errf("%s:%s answers %q, %s, want %q", h.Name(), port, got, errs, want)
					}
					return nil
				})
			}
		}
	}

	hosts[0].MustDocker("stack", "deploy", "--detach", "-c", original, "vote")
	up("2/2", "cats or dogs\n")
	hosts[2].MustMinictl("stack", "deploy", "--detach", "-c", changed, "vote")
	up("3/3", "tabs or spaces\n")

	hosts[0].MustDocker("stack", "rm", "vote")
	hosts[2].MustMinictl("stack", "deploy", "--detach", "-c", original, "vote")
	up("2/2", "cats or dogs\n")
	hosts[2].MustMinictl("stack", "rm", "vote")

	for _, h := range hosts {
		l.Eventually(soon, func() error {
			if left := h.MustMinictl("ps", "-aq") + h.MustMinictl("network", "ls", "-q", "--filter", "label=com.docker.stack.namespace"); left != "" {
				return errf("%s still has %s", h.Name(), left)
			}
			return nil
		})
		if said := h.MustMinictl("info"); strings.Contains(said, "something else on this host has changed") {
			t.Errorf("%s blames others for what a stack did:\n%s", h.Name(), said)
		}
	}
}
