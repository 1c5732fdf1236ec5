package composefile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/template"
)

const home = `["node.hostname==host1"]`

func TestKeys(t *testing.T) {
	type want map[string]string
	for keys, want := range map[string]want{
		"": {
			"Run": "null", "T.Placement.Constraints": "null", "Spec.Mode": `{"Replicated":{"Replicas":1}}`,
			"Spec.Labels": `{"com.docker.stack.image":"nginx","com.docker.stack.namespace":"shop",` +
				`"io.minictl.default-order":"true","io.minictl.restart-unhealthy":"5m0s","io.minictl.switch-routes":"true"}`,
			"C.Labels":        `{"com.docker.compose.project":"shop","com.docker.compose.service":"web","com.docker.stack.namespace":"shop","io.minictl.may-complete":"true","io.minictl.own-names":"true"}`,
			"T.Networks":      `[{"Target":"shop_default","Aliases":["web","shop-web-1"]}]`,
			"T.RestartPolicy": `{"Condition":"none","Delay":1000000000}`, "Spec.UpdateConfig.FailureAction": `"continue"`,
		},
		"restart: unless-stopped": {
			"T.RestartPolicy.Condition": `"any"`, "Spec.UpdateConfig.FailureAction": `"rollback"`,
			"Spec.UpdateConfig.Order": `""`, "Spec.RollbackConfig.Order": `""`,
		},
		"ports: [80]":             {"Spec.UpdateConfig.FailureAction": `"rollback"`},
		"restart: 'on-failure:3'": {"T.RestartPolicy": `{"Condition":"on-failure","Delay":1000000000,"MaxAttempts":3}`},
		"restart: always, deploy: {restart_policy: {condition: none, delay: 3s}}": {"T.RestartPolicy": `{"Condition":"none","Delay":3000000000}`},
		"volumes: [/data], deploy: {update_config: {order: start-first, parallelism: 0}}": {
			"Spec.UpdateConfig.Order": `"start-first"`, "Spec.UpdateConfig.Parallelism": "0",
		},
		"deploy: {mode: global, labels: {a: b}}, volumes: ['/:/host:ro']": {
			"Spec.Mode": `{"Global":{}}`, "Spec.Labels.a": `"b"`, "C.Labels.a": "null", "T.Placement.Constraints": "null",
		},

		"entrypoint: sh -c, command: ['a b']":   {"C.Command": `["sh","-c"]`, "C.Args": `["a b"]`, "Run": "null"},
		"entrypoint: []":                        {"C.Command": "null", "Run": `{"Config":{"Entrypoint":[]}}`},
		"environment: [B=2, A=, NOT_SET_HERE]":  {"C.Env": `["A=","B=2","NOT_SET_HERE"]`},
		"healthcheck: {disable: true}":          {"C.Healthcheck": `{"Test":["NONE"]}`},
		"healthcheck: {test: ok, interval: 1s}": {"C.Healthcheck": `{"Test":["CMD-SHELL","ok"],"Interval":1000000000}`},
		"logging: {options: {max-size: 1m}}":    {"T.LogDriver": `{"Options":{"max-size":"1m"}}`, "Run": "null"},
		"container_name: front": {
			"Run": `{"Name":"front"}`, "T.Networks": `[{"Target":"shop_default","Aliases":["web","front"]}]`,
			"T.Placement.Constraints": "null",
		},

		"mem_limit: 64m, memswap_limit: 96m, cpus: 0.5, pids_limit: 9, ulimits: {nofile: 64}": {
			"T.Resources": `{"Limits":{"NanoCPUs":500000000,"MemoryBytes":67108864,"Pids":9},"SwapBytes":33554432}`,
			"C.Ulimits":   `[{"Name":"nofile","Hard":64,"Soft":64}]`, "Run": "null",
		},
		"mem_reservation: 8m": {"Run": `{"HostConfig":{"MemoryReservation":8388608}}`, "T.Resources.Reservations": "null"},
		"deploy: {resources: {reservations: {memory: 8m}}}": {
			"Run.HostConfig.MemoryReservation": "8388608", "T.Resources.Reservations": `{"MemoryBytes":8388608}`,
		},
		"shm_size: 1m, tmpfs: [/run, '/tmp:size=1m']": {"Run": `{"HostConfig":{"ShmSize":1048576,"Tmpfs":{"/run":"","/tmp":"size=1m"}}}`},
		"security_opt: ['no-new-privileges:true', 'seccomp:unconfined']": {
			"C.Privileges.NoNewPrivileges": "true", "C.Privileges.Seccomp": `{"Mode":"unconfined"}`, "Run": "null",
		},
		"security_opt: [apparmor=mine, systempaths=unconfined]": {
			"Run": `{"HostConfig":{"MaskedPaths":[],"ReadonlyPaths":[],"SecurityOpt":["apparmor=mine"]}}`,
		},
		"devices: [/dev/dri]": {
			"Run.HostConfig.Devices":  `[{"PathOnHost":"/dev/dri","PathInContainer":"/dev/dri","CgroupPermissions":"rwm"}]`,
			"T.Placement.Constraints": home,
		},

		"ports: ['0.0.0.0:80:8080', '[::]:80:8080', 53/udp]": {
			"Spec.EndpointSpec.Ports": `[{"Name":"@0.0.0.0,::","Protocol":"tcp","TargetPort":8080,"PublishedPort":80,"PublishMode":"ingress"},` +
				`{"Protocol":"udp","TargetPort":53,"PublishMode":"ingress"}]`,
			"Run": "null", "T.Placement.Constraints": "null",
		},
		"ports: [{name: mail, host_ip: 0.0.0.0, published: 25, target: 25}, '[::]:26:26', '27:27', '[::]:27:27']": {
			"Spec.EndpointSpec.Ports": `[{"Name":"mail@0.0.0.0","Protocol":"tcp","TargetPort":25,"PublishedPort":25,"PublishMode":"ingress"},` +
				`{"Name":"@::","Protocol":"tcp","TargetPort":26,"PublishedPort":26,"PublishMode":"ingress"},` +
				`{"Protocol":"tcp","TargetPort":27,"PublishedPort":27,"PublishMode":"ingress"}]`,
		},
		"ports: ['127.0.0.1:5432:5432', '[::1]::5432']": {
			"Spec.EndpointSpec.Ports": "null", "T.Placement.Constraints": home,
			"Run.HostConfig.PortBindings": `{"5432/tcp":[{"HostIp":"127.0.0.1","HostPort":"5432"},{"HostIp":"::1","HostPort":""}]}`,
		},
		"expose: [80, 53-54/udp]":                    {"Run": `{"Config":{"ExposedPorts":{"53/udp":{},"54/udp":{},"80/tcp":{}}}}`},
		"network_mode: host, ports: ['80:80']":       {"T.Networks": `[{"Target":"host"}]`, "Spec.EndpointSpec.Ports": "null", "T.Placement.Constraints": home},
		"network_mode: none":                         {"T.Networks": "null", "Run": `{"HostConfig":{"NetworkMode":"none"}}`},
		"network_mode: bridge":                       {"T.Networks": "null", "Run": "null"},
		"network_mode: 'container:vpn'":              {"Run.HostConfig.NetworkMode": `"container:vpn"`, "T.Placement.Constraints": home},
		"extra_hosts: ['a:::1', 'b=10.0.0.1']":       {"C.Hosts": `["::1 a","10.0.0.1 b"]`, "T.Placement.Constraints": "null"},
		"extra_hosts: ['host:host-gateway']":         {"C.Hosts": `["host-gateway host"]`, "T.Placement.Constraints": home},
		"labels: [traefik.enable=true]":              {"T.Placement.Constraints": home},
		"labels: [traefik.enable=false]":             {"T.Placement.Constraints": "null"},
		"volumes: ['/etc/localtime:/etc/localtime']": {"T.Placement.Constraints": "null"},
		"volumes: ['/srv/media:/media:ro']": {
			"C.Mounts":                `[{"Type":"bind","Source":"/srv/media","Target":"/media","ReadOnly":true,"BindOptions":{"CreateMountpoint":true}}]`,
			"T.Placement.Constraints": home,
		},
		"volumes: ['/srv:/srv'], deploy: {placement: {constraints: [node.labels.a==b]}}": {"T.Placement.Constraints": `["node.labels.a==b"]`},
	} {
		t.Run(keys, func(t *testing.T) {
			s := serviceOf(t, mustTranslate(t, web(keys).write(t), afar), "web")
			for path, text := range want {
				if got := at(s, path); got != text {
					t.Errorf("%s is %s, want %s", path, got, text)
				}
			}
		})
	}
}

func TestOrderAndJobs(t *testing.T) {
	app := mustTranslate(t, files{"compose.yaml": `
services:
  app.test:
    image: app
    restart: always
    links: [zdb:mysql]
    depends_on:
      migrate: {condition: service_completed_successfully}
      debug: {condition: service_started, required: false}
  migrate: {image: app, depends_on: {zdb: {condition: service_healthy, restart: true}}}
  zdb: {image: db}
  debug: {image: debug, profiles: [debug]}
`}.write(t), afar)

	var order []string
	for _, s := range app.Services {
		order = append(order, s.Spec.Name)
	}
	if !slices.Equal(order, []string{"shop_zdb", "shop_migrate", "shop_app-test"}) || !slices.Equal(app.Inactive, []string{"shop_debug"}) {
		t.Errorf("services %v, inactive %v", order, app.Inactive)
	}

	job := serviceOf(t, app, "migrate")
	if job.Spec.Mode.ReplicatedJob == nil || job.Spec.UpdateConfig != nil || job.Spec.RollbackConfig != nil {
		t.Errorf("migrate is no plain job: %s", at(job, "Spec"))
	}
	if want := []api.Dependency{{Service: "shop_zdb", Condition: "service_healthy", Required: true, Restart: true}}; !slices.Equal(job.DependsOn, want) {
		t.Errorf("migrate depends on %v", job.DependsOn)
	}
	if got := serviceOf(t, app, "app-test").DependsOn; len(got) != 2 {
		t.Errorf("app depends on %v, want migrate and its link", got)
	}

	wantText(t, "app's networks", at(serviceOf(t, app, "app-test"), "T.Networks"), `"app.test"`)
	if len(app.Notes) != 1 || !strings.HasPrefix(app.Notes[0], "zdb will not come back") {
		t.Errorf("notes: %q", app.Notes)
	}
}

func TestLinks(t *testing.T) {
	app := mustTranslate(t, files{"compose.yaml": `
services:
  one: {image: db}
  two: {image: db, network_mode: bridge}
  a: {image: app, links: ["one:db"], external_links: ["theirs:cache"]}
  b: {image: app, links: ["two:db"], network_mode: bridge}
  alone: {image: app, network_mode: bridge}
`}.write(t), afar)

	for name, want := range map[string]string{
		"one":   `[{"Target":"shop_default","Aliases":["one","shop-one-1"]}] null`,
		"two":   `[{"Target":"shop_links","Aliases":["two","shop-two-1"]}] null`,
		"a":     `[{"Target":"shop_default","Aliases":["a","shop-a-1"]}] {"shop_default":{"Links":["shop_one:db","theirs:cache"]}}`,
		"b":     `[{"Target":"shop_links","Aliases":["b","shop-b-1"]}] {"shop_links":{"Links":["shop_two:db"]}}`,
		"alone": "null null",
	} {
		s := serviceOf(t, app, name)
		if got := at(s, "T.Networks") + " " + at(s, "Run.Endpoints"); got != want {
			t.Errorf("%s has %s", name, got)
		}
	}
	if len(app.Networks) != 2 {
		t.Errorf("the networks are %v", app.Networks)
	}
}

func TestNotesAndRefusals(t *testing.T) {
	for keys, want := range map[string]string{
		"cpu_count: 2": "the key cpu_count of web has no effect",
		"network_mode: bridge, mac_address: '02:42:00:00:00:01'": "the key mac_address of web has no effect",
		`environment: ['A={{ index .Service.Labels "a" }}']`:     "web has templates",
		"container_name: agent, deploy: {mode: global}":          "services.web.container_name: a global service",
		"network_mode: bridge, external_links: [db]":             "services.web.external_links: they need a network",
	} {
		app, err := translate(t, Options{Dir: web(keys).write(t)}, afar)
		wantText(t, keys, fmt.Sprint(value(app).Notes, err), want)
	}
}

func TestBracesStayAsWritten(t *testing.T) {
	app := mustTranslate(t, web(`environment: ['A={{.Task.Slot}} {{ x'], volumes: ['/a{{:/b{{']`).write(t), afar)
	c, err := new(template.Context).Container(containerOf(t, app, "web"))
	if err != nil {
		t.Fatal(err)
	}
	if c.Env[0] != "A={{.Task.Slot}} {{ x" || c.Mounts[0].Source != "/a{{" || c.Mounts[0].Target != "/b{{" {
		t.Errorf("the replica gets %q and %v", c.Env, c.Mounts)
	}
	wantText(t, "notes", app.Notes, "web has templates")
}

func FuzzEscape(f *testing.F) {
	for _, seed := range []string{"{{{", "{{{{- x}}", `{ {{"}}`, "a {{- b -}} c"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := new(template.Context).Expand(escape(text)); err != nil || got != text {
			t.Errorf("%q becomes %q: %v", text, got, err)
		}
	})
}
