package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestStackFileMessages(t *testing.T) {
	d, file := clitest.Start(t), filepath.Join(t.TempDir(), "stack.yml")
	for _, c := range []struct {
		command, keys, want string
		code                int
	}{
		{"config", `depends_on: [a]`, "WARNING: services.db.depends_on: ", 0},
		{"config", `mem_limit: 1g`, "mem_limit: Set resource limits using deploy.resources", 1},
		{"config", `[`, "stack.yml: yaml: ", 1},
		{"config", `ports: ["127.0.0.1:5432:5432"]`, "cannot be on one address", 1},
		{"config", `ports: ["0.0.0.0:5432:5432"]`, "the output lacks the addresses", 0},
	} {
		if err := os.WriteFile(file, []byte("services: {db: {image: postgres, "+c.keys+"}}"), 0o600); err != nil {
			t.Fatal(err)
		}
		r := clitest.Run(t, d, append(strings.Fields("stack "+c.command), "-c", file)...)
		if r.Code != c.code || !strings.Contains(r.Err, c.want) {
			t.Errorf("%s with %s: %+v", c.command, c.keys, r)
		}
	}
}

func TestDockersOtherCommands(t *testing.T) {
	d := clitest.Start(t)
	for args, want := range map[string]string{
		"swarm init":                  "'minictl cluster'",
		"swarm join --token T host1":  "'minictl cluster'",
		"netwokr create -d overlay n": "did you mean 'minictl network'?",
	} {
		if r := clitest.Run(t, d, strings.Fields(args)...); r.Code != 1 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestServiceUpdateForgetsNoFlag(t *testing.T) {
	const job = `{"ID":"s1","Spec":{"Mode":{"ReplicatedJob":{}},"TaskTemplate":{"ContainerSpec":{"Image":"shop:1"}}}}`
	for flag, want := range map[string]string{
		"--memory-swap=1k":           `"SwapBytes":1024`,
		"--memory-swappiness=0":      `"MemorySwappiness":0`,
		"--health-start-interval=1s": `"StartInterval":1000000000`,
		"--max-concurrent=3":         `"MaxConcurrent":3`,
	} {
		d := clitest.Start(t)
		d.Handle("GET /services/web", clitest.JSON(200, job))
		d.Handle("POST /services/s1/update", clitest.JSON(200, `{}`))

		r := clitest.Run(t, d, "service", "update", "-d", flag, "web")
		if body := string(d.Find(t, "POST", "/services/s1/update").Body); !strings.Contains(body, want) {
			t.Errorf("%s: %+v; sent %s", flag, r, body)
		}
	}
}

func TestServicePortsKeepTheirAddresses(t *testing.T) {
	const service = `{"ID":"s1","Spec":{"TaskTemplate":{"ContainerSpec":{"Image":"shop:1"}},` +
		`"EndpointSpec":{"Ports":[{"Name":"@::","Protocol":"tcp","TargetPort":25,"PublishedPort":25,"PublishMode":"ingress"}]}}}`
	for flag, want := range map[string]string{
		"--env-add=A=1":               `"Ports":[{"Name":"@::",`,
		"--publish-add=0.0.0.0:25:25": `"Ports":[{"Name":"@0.0.0.0",`,
		"--publish-add=25:25":         `"Ports":[{"Protocol"`,
		"--publish-add=published=26,target=26,mode=host,host_ip=0.0.0.0": `{"Name":"@0.0.0.0","Protocol":"tcp","TargetPort":26,`,
		"--publish-add=127.0.0.1:25:25":                                  "",
		"--publish-add=target=26,host_ip=::1":                            "",
	} {
		d := clitest.Start(t)
		d.Handle("GET /services/web", clitest.JSON(200, service))
		d.Handle("POST /services/s1/update", clitest.JSON(200, `{}`))

		r := clitest.Run(t, d, "service", "update", "-d", flag, "web")
		if want == "" {
			if r.Code == 0 || !strings.Contains(r.Err, "only the address 0.0.0.0 or [::]") {
				t.Errorf("%s: %+v", flag, r)
			}
		} else if body := string(d.Find(t, "POST", "/services/s1/update").Body); !strings.Contains(body, want) {
			t.Errorf("%s: %+v; sent %s", flag, r, body)
		}
	}
}

// A shell passes <(envsubst < stack.yml) as a pipe, which can be read only once.
func TestStackFromAPipeKeepsAddresses(t *testing.T) {
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	fmt.Fprint(writer, `services: {mail: {image: postfix, ports: ["0.0.0.0:25:25"]}}`)
	writer.Close()

	d := stackDaemon(t, `[]`)
	r := clitest.Run(t, d, "stack", "deploy", "--detach", "--resolve-image=never", "-c", fmt.Sprint("/dev/fd/", reader.Fd()), "shop")
	if body := string(d.Find(t, "POST", "/services/create").Body); !strings.Contains(body, `"Name":"@0.0.0.0"`) {
		t.Errorf("%+v; sent %s", r, body)
	}
}

func TestLogOptionsNeedADriver(t *testing.T) {
	for flags, warned := range map[string]bool{"": false, "--log-opt max-size=1m": true, "--log-opt max-size=1m --log-driver local": false} {
		d := clitest.Start(t)
		d.Handle("GET /services/web", clitest.JSON(200, `{"ID":"s1","Spec":{"TaskTemplate":{"ContainerSpec":{"Image":"shop:1"}}}}`))
		d.Handle("POST /services/s1/update", clitest.JSON(200, `{}`))

		r := clitest.Run(t, d, strings.Fields("service update -d "+flags+" web")...)
		if r.Code != 0 || strings.Contains(r.Err, "--log-opt is ignored") != warned {
			t.Errorf("%q: %+v", flags, r)
		}
	}
}

// stackDaemon accepts any stack.
func stackDaemon(t *testing.T, services string) *clitest.Daemon {
	t.Helper()
	d := clitest.Start(t)
	for _, list := range []string{"nodes", "networks", "secrets", "configs"} {
		d.Handle("GET /"+list, clitest.JSON(200, `[]`))
	}

	d.Handle("GET /services", clitest.JSON(200, services))
	d.Handle("GET /info", clitest.JSON(200, `{"Swarm":{"ControlAvailable":true}}`))
	d.Handle("POST /networks/create", clitest.JSON(201, `{}`))
	d.Handle("POST /services/create", clitest.JSON(201, `{}`))
	d.Handle("POST /copies/schedule", clitest.Empty(204))
	return d
}

func TestStacksScheduleCopies(t *testing.T) {
	const (
		db     = "services: {db: {image: postgres, volumes: ['pg:/pg']}}\r\n"
		deploy = "deploy --resolve-image never -c - shop"
		had    = `[{"Volume":"old","Schedule":{"Every":1,"Stack":"shop"}},{"Volume":"typed","Schedule":{"Every":1}}]`
	)

	for _, c := range []struct {
		command, file, status string // no status: the daemon is Docker's
		scheduled, err        string
	}{
		{deploy, "volumes: {pg: {x-copies: {every: 1m, keep: '2'}}}", had, "shop_pg 1m0s 2, old 0s 0, ", ""},
		{deploy, "x-a: &a {every: 1m}\r\nvolumes: {pg: {name: data, x-copies: *a}}", "[]", "data 1m0s 0, ", ""},
		{deploy, "volumes: {pg: {external: true, x-copies: {every: 1m}}}", "[]", "pg 1m0s 0, ", ""},
		{deploy, "volumes: {pg: }", had, "old 0s 0, ", ""},
		{deploy, "volumes: {pg: }", "", "", ""},
		{deploy, "volumes: {pg: {x-copies: {every: 1m}}}", "", "", "cannot copy volumes"},
		{deploy, "volumes: {pg: {x-copies: {every: 1m, kep: 2}}}", had, "", "volumes.pg.x-copies.kep: there is no such key"},
		{deploy, "volumes: {pg: {x-copies: {every: 1m, host: h9}}}", had, "", "no host h9"},
		{deploy, "volumes: {pg: {x-copies: {every: 1m}, nonsense: 1}}", had, "", "nonsense"},
		{deploy, "version: '3.3'\nvolumes: {pg: {x-copies: {every: 1m}}}", had, "", "needs version 3.7"},
		{"down shop", "", had, "old 0s 0, ", ""},
		{"rm shop", "", "", "", ""},
	} {
		d := stackDaemon(t, `[]`)
		if c.status != "" {
			d.Handle("GET /copies/status", clitest.JSON(200, c.status))
		}
		r := clitest.RunInput(t, d, db+c.file, strings.Fields("stack "+c.command)...)

		scheduled, changed := "", false
		for _, req := range d.Log() {
			var s api.CopySchedule
			if changed = changed || req.Method != "GET"; req.Path == "/copies/schedule" && json.Unmarshal([]byte(req.Body), &s) == nil {
				scheduled += fmt.Sprintf("%s %s %d, ", s.Volume, s.Every, s.Keep)
			}
		}

		if refused := c.err != ""; scheduled != c.scheduled || refused != (r.Code != 0) || refused && changed || !strings.Contains(r.Err, c.err) {
			t.Errorf("%s with %s: %+v; scheduled %q; %q", c.command, c.file, r, scheduled, d.Requests())
		}
	}
}

func TestStackRefusesARenameBeforeAnyChange(t *testing.T) {
	for image, refused := range map[string]bool{"web:2": true, "worker": false} {
		d := stackDaemon(t, `[{"Spec": {"Name": "shop_web", "Labels": {"`+api.LabelStack+`": "shop"}, "TaskTemplate":
			{"ContainerSpec": {"Image": "web:1", "Mounts": [{"Type": "volume", "Source": "shop_uploads", "Target": "/uploads"}]}}}}]`)

		file := "services: {next: {image: '" + image + "', volumes: ['uploads:/uploads']}}\nvolumes: {uploads: }"
		r := clitest.RunInput(t, d, file, strings.Fields("stack deploy --resolve-image never -c - shop")...)

		changed := strings.Contains(fmt.Sprint(d.Requests()), "POST")
		if (r.Code != 0) != refused || changed == refused || strings.Contains(r.Err, "--prune to remove shop_web") != refused {
			t.Errorf("%s: %+v; %q", image, r, d.Requests())
		}
	}
}

func TestStackDeployAppliesConfinement(t *testing.T) {
	for keys, want := range map[string]string{
		`tmpfs: /run`:                                     `"Mounts":[{"Type":"tmpfs","Target":"/run",`,
		`tmpfs: ["/a:size=1k,mode=700,exec"]`:             `"TmpfsOptions":{"SizeBytes":1024,"Mode":448,"Options":[["exec"]]}`,
		`tmpfs: /a, volumes: [{type: tmpfs, target: /a}]`: `"Mounts":[{"Type":"tmpfs","Target":"/a"}]`,
		`security_opt: ["no-new-privileges:true"]`:        `"NoNewPrivileges":true`,
		`tmpfs: "/a:uid=1"`:                               "",
		`security_opt: ["seccomp=strict.json"]`:           "",
	} {
		d := stackDaemon(t, `[]`)
		file := "services: {web: {image: shop, " + keys + "}}"
		r := clitest.RunInput(t, d, file, strings.Fields("stack deploy --resolve-image never -c - shop")...)
		if want == "" {
			if r.Code == 0 || !strings.Contains(r.Err, "use minictl deploy") || strings.Contains(fmt.Sprint(d.Requests()), "POST") {
				t.Errorf("%s: %+v; %q", keys, r, d.Requests())
			}
		} else if body := string(d.Find(t, "POST", "/services/create").Body); !strings.Contains(body, want) {
			t.Errorf("%s: %+v; sent %s", keys, r, body)
		}
	}
}

func TestStackDeployAsksBeforeItsFirstWrite(t *testing.T) {
	d := stackDaemon(t, `[{"Spec": {"Name": "shop_db", "Labels": {"com.docker.stack.image": "postgres"},
		"TaskTemplate": {"ContainerSpec": {"Image": "postgres@sha256:1"}}}}]`)
	d.Handle("POST /cluster/stacks/shop/check", clitest.JSON(409, `{"message": "shop_db would write to /srv/live"}`))

	const file = "services: {db: {image: postgres, volumes: ['/srv/live:/data'], ports: ['0.0.0.0:81:80']}}"
	r := clitest.RunInput(t, d, file, strings.Fields("stack deploy --resolve-image changed --switch-storage -c - shop")...)
	if r.Code == 0 || !strings.Contains(r.Err, "would write to /srv/live") || strings.Count(fmt.Sprint(d.Requests()), "POST") != 1 {
		t.Errorf("%+v; %q", r, d.Requests())
	}
	body := string(d.Find(t, "POST", "/cluster/stacks/shop/check").Body)
	for _, want := range []string{`"Source":"/srv/live"`, `"Name":"@0.0.0.0"`, `"Image":"postgres@sha256:1"`, `"SwitchStorage":true`} {
		if !strings.Contains(body, want) {
			t.Errorf("the check lacks %s: %s", want, body)
		}
	}
}

func TestStackDeployPrunesNothingIfItMustFail(t *testing.T) {
	const web = "services: {web: {image: nginx, "
	t.Chdir(t.TempDir())
	if err := os.WriteFile("edited.txt", []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	for refusal, file := range map[string]string{
		"network proxy does not exist": web + "networks: [proxy]}}\nnetworks: {proxy: {external: true}}",
		"secret key2 does not exist":   web + "secrets: [key]}}\nsecrets: {key: {external: true, name: key2}}",
		"config site does not exist":   web + "configs: [site]}}\nconfigs: {site: {external: true}}",
		"missing.txt":                  web + "secrets: [key]}}\nsecrets: {key: {file: missing.txt}}",
		"secret shop_key has changed":  web + "secrets: [key]}}\nsecrets: {key: {file: edited.txt}}",
		"config shop_site has changed": web + "configs: [site]}}\nconfigs: {site: {file: edited.txt}}",
	} {
		d := stackDaemon(t, `[{"ID": "old", "Spec": {"Name": "shop_old", "Labels": {"com.docker.stack.namespace": "shop"}}}]`)
		for _, path := range []string{"/networks/proxy", "/secrets/key2", "/configs/site"} {
			d.Handle("GET "+path, clitest.JSON(404, `{"message": "not found"}`))
		}
		d.Handle("POST /cluster/stacks/shop/check", func(w http.ResponseWriter, r *http.Request) {
			var check api.StackCheck
			_ = json.NewDecoder(r.Body).Decode(&check)
			switch {
			case check.Secret != nil && string(check.Secret.Data) == "new":
				clitest.Fail(409, "secret "+check.Secret.Name+" has changed")(w, r)
			case check.Config != nil && string(check.Config.Data) == "new":
				clitest.Fail(409, "config "+check.Config.Name+" has changed")(w, r)
			}
		})

		r := clitest.RunInput(t, d, file, strings.Fields("stack deploy --prune -c - shop")...)
		if r.Code == 0 || !strings.Contains(r.Err, refusal) || strings.Contains(fmt.Sprint(d.Requests()), "DELETE") {
			t.Errorf("want %q: %+v; %q", refusal, r, d.Requests())
		}
	}
}
