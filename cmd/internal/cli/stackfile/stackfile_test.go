package stackfile

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

func stack(dir string, files ...string) *Stack {
	s := &Stack{Dir: dir, LookupEnv: func(name string) (string, bool) { return "127.0.0.1", name == "SET" }}
	for _, text := range files {
		_ = s.Add("stack.yml", []byte(text)) // the fuzzer's are not all YAML
	}
	return s
}

func web(keys string) string { return "services: {web: {image: shop, " + keys + "}}\n" }

// wantOne expects one warning that contains want, or none if want is empty.
func wantOne(t *testing.T, input string, got []string, want string) {
	t.Helper()
	all := strings.Join(got, "\n")
	if len(got) != min(len(want), 1) || !strings.Contains(all, want) || strings.Contains(all, "s3cret") {
		t.Errorf("%q: got %q, want %q", input, got, want)
	}
}

var samples = map[string]string{
	web(`depends_on: [db]`):                                        "services.web.depends_on",
	web(`networks: {a.b: {ipv4_address: 10.0.0.9}}`):               "services.web.networks.a.b.ipv4_address",
	web(`ports: [80, "0.0.0.0:81:80", {target: 80}]`):              "",
	web(`dns: [192.0.2.1, resolver]`):                              "services.web.dns",
	web(`dns: $SET, extra_hosts: {db: 10.0.0.1}`):                  "",
	web(`extra_hosts: ["db 10.0.0.1"]`):                            "services.web.extra_hosts.0",
	web(`volumes: ["/a:/b:ro,rslave", "data:/c", /d]`):             "",
	web(`volumes: ["/a:/b:readonly"]`):                             "services.web.volumes.0",
	web(`volumes: [{type: tmpfs, tmpfs: {size: 1, mode: 1}}]`):     "volumes.0.tmpfs.mode",
	web(`volumes: [{type: bind, bind: {create_host_path: true}}]`): "bind.create_host_path",
	web(`volumes: [{type: volume, volume: {nocopy: true}}]`):       "only a named volume",

	`networks: {proxy: {}}`: "networks.proxy",
	`networks: {proxy: {external: true, name: p, internal: true}}`: "networks.proxy.internal: ",
	`networks: {default: {external: false, internal: true}}`:       "",
	`networks: {default: {ipam: {config: [{subnet: 10.0.0.0}]}}}`:  "ipam.config.0.subnet",

	"---\n" + web("") + "---\n":                         "",
	web(`command: "$B ${A} $B $$C ${SET}"`):             "become empty: A, B.",
	web(`command: "${A:-} ${B-$2y$05$hash} ${C:?why}"`): "",
	web(`command: "${A:-${SET}}"`):                      "the default of A is taken literally",
	web(`environment: [A]`) + "# $B\nx-c: $C":           "",
}

func TestWarnings(t *testing.T) {
	for text, want := range samples {
		wantOne(t, text, stack(t.TempDir(), text).Warnings(), want)
	}
	wantOne(t, "a network of another file", stack(t.TempDir(), web("networks: [a]"), "networks: {a: }").Warnings(), "")
}

func TestRefusals(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, ".env"), []byte("DB_PASSWORD=s3cret\nPORT=1"), 0o600); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		web("") + "---\n" + web(""):                           "only the first YAML document",
		`x-schedule: "@daily"`:                                "would run at once",
		`x-schedule: &often "@daily"`:                         "",
		`volumes: {db: {x-copy: 5m}}`:                         "it has no effect",
		web(`volumes: ["/a:/b:readonly"]`):                    "would be writable",
		web(`environment: ["API_KEY=${X}"]`):                  "X is not set, so a secret",
		web(`environment: {URL: "pg://u:${X}@db"}`):           "X is not set, so a secret",
		web(`ports: ["${BIND}:80:80"]`):                       "BIND is not set, so the port",
		web(`volumes: ["${DATA}/db:/db"]`):                    "DATA is not set, so the data",
		web(`command: "${DB_PASSWORD:-dev}"`):                 "DB_PASSWORD is only in .env",
		web(`deploy: {labels: [io.minictl.shedule=@daily]}`):  "services.web: unknown label io.minictl.shedule",
		`networks: {a: {labels: {io.minictl.worker: false}}}`: "networks.a: unknown label",

		web(`restart: "no"`): "restart_policy.condition: none",
		web(`restart: "no", deploy: {restart_policy: {condition: none}}`):      "",
		web(`secrets: [a, {source: b, traget: c, x-note: d}]`):                 "services.web.secrets.1.traget: ",
		web(`network_mode: "service:vpn"`):                                     "would reach the outside",
		web(`security_opt: [no-new-privileges, "seccomp=strict.json"]`):        "security_opt.1: ",
		web(`security_opt: ["apparmor:unconfined", "label=disable"]`):          "",
		web(`userns_mode: auto`):                                               "without that namespace",
		web(`cgroup_parent: small.slice`):                                      "without that group's limits",
		web(`build: ., container_name: a, restart: always, userns_mode: host`): "",
		web(`network_mode: host`):                                              "",
		web(`command: [redis-server, --requirepass, $X]`):                      "X is not set, so a secret",

		web(`volumes: ["/a:/b:z,ro"], ports: ["${PORT:-80}:80"], command: "$X ${API_KEY:-}", labels: {io.minictl.shared-data: true}`): "",
	} {
		wantOne(t, text, stack(dir, text).Refusals(), want)
	}
}

func TestEnvFiles(t *testing.T) {
	const unread = "do not read .env, so these variables are empty or have their defaults: PW."
	for _, c := range []struct{ keys, env, want string }{
		{`command: $PW $SET`, "SET=1\nPW=s3cret\nUNUSED=1", unread},
		{`command: "${PW:-x}"`, "\ufeffexport PW = s3cret\r\n", unread},
		{`command: "${PW:?}"`, "# caf\xe9\rPW=s3cret", unread},
		{`environment: [PW]`, "\xff\xfeP\x00W\x00=\x00", unread},
		{`environment: {PW: }`, "PW=s3cret", unread},
		{`command: $PW`, "#PW=s3cret", "become empty: PW."},

		{`env_file: .env`, "# 'a'\r\nPW=s3cret#1 it's\r\nEMPTY=\r\n", ""},
		{`env_file: [.env, ./.env]`, `PW="s3cret"`, "quotes are part of the value of PW"},
		{`env_file: .env`, "PW=s3cret # new", "comments are part"},
		{`env_file: .env`, "PW=s3cret \n", "spaces at either end"},
		{`env_file: .env`, "URL=db:${PW}", "unexpanded variables"},
		{`env_file: .env`, "# all\rPW=s3cret\r", "carriage return"},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, ".env"), []byte(c.env), 0o600); err != nil {
			t.Fatal(err)
		}
		wantOne(t, c.keys+" with "+c.env, stack(dir, web(c.keys)).Warnings(), c.want)
	}
}

func TestPortAddresses(t *testing.T) {
	for _, port := range []string{"${SET}:5432:5432", "[::1]:53:53/udp"} {
		if _, err := stack("", web(`ports: ["`+port+`"]`)).PortAddresses("shop"); err == nil {
			t.Errorf("%s is accepted, and would open on all addresses", port)
		}
	}

	files := stack("", web(`ports: ["0.0.0.0:1:1", "0.0.0.0:2:2", "[::]:2:2", "[::]::3/udp", "0.0.0.0:4-5:4-5", 6, {target: 7}]`))
	if err := files.Add("override", []byte(web(`ports: [{published: 5, target: 5}]`))); err != nil {
		t.Fatal(err)
	}
	addresses, err := files.PortAddresses("shop")
	if err != nil {
		t.Fatal(err)
	}

	spec := swarm.ServiceSpec{EndpointSpec: &swarm.EndpointSpec{}}
	for _, text := range []string{"1:1", "2:2", "2:2", "3/udp", "4-5:4-5", "6", "7"} {
		ports, _ := ParsePorts(text)
		slices.SortFunc(ports, swarm.PortConfig.Compare)
		spec.EndpointSpec.Ports = append(spec.EndpointSpec.Ports, ports...)
	}
	addresses["shop_web"].Apply(&spec)

	got := ""
	for _, port := range spec.EndpointSpec.Ports {
		got += fmt.Sprintf("%d%s ", port.TargetPort, port.Name)
	}
	if want := "1@0.0.0.0 2@0.0.0.0,:: 3@:: 4@0.0.0.0 5 6 7 "; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestChangedNetworks(t *testing.T) {
	existing := []network.Summary{{Network: network.Network{Name: "shop_back", Driver: "overlay"}}}
	for text, want := range map[string]string{
		`back: {driver: overlay}, new: {internal: true}, bare: `:        "",
		`back: {labels: {io.minictl.workers: "true"}}`:                  "",
		`back: {labels: {io.minictl.workers: "false"}}`:                 "network update --workers=false shop_back",
		`back: {internal: true, driver_opts: {encrypted: ""}}`:          "changes to driver_opts, internal are not applied",
		`b: {name: shop_back, ipam: {config: [{subnet: 10.1.0.0/24}]}}`: "changes to ipam",
	} {
		_, refusals := stack("", "networks: {"+text+"}").ChangedNetworks("shop", existing)
		wantOne(t, text, refusals, want)
	}
	_, refusals := stack("", "networks: {back: {driver: bridge}}", "networks: {back: {driver: overlay}}").ChangedNetworks("shop", existing)
	wantOne(t, "an override", refusals, "")
	warnings, _ := stack("", "networks: {back: {labels: {a: b}}}").ChangedNetworks("shop", existing)
	wantOne(t, "a label", warnings, "changes to labels")
}

func FuzzStack(f *testing.F) {
	for text := range samples {
		f.Add(text)
	}
	f.Add(`networks: {a: {labels: 1}, b: {labels: [1]}, c: {ipam: {config: [null]}}}`)

	dir := f.TempDir()
	f.Fuzz(func(_ *testing.T, text string) {
		s := stack(dir, text)
		s.Warnings()
		s.Refusals()
		s.ChangedNetworks("s", []network.Summary{{Network: network.Network{Name: "s_a"}}, {Network: network.Network{Name: "s_c"}}})
	})
}

func TestSchedules(t *testing.T) {
	got, err := stack("", web(`x-schedule: "@daily"`), web(`x-schedule: "@hourly"`)).Schedules("shop")
	if err != nil || len(got) != 1 || got["shop_web"] != "@hourly" {
		t.Error(got, err)
	}
	if _, err := stack("", web("x-schedule: 3")).Schedules("shop"); err == nil || !strings.Contains(err.Error(), "services.web.x-schedule") {
		t.Error(err)
	}

	for _, keys := range []string{"x-shedule: daily", "deploy: {x-schedule: daily}"} {
		wantOne(t, keys, stack("", web(keys)).Refusals(), "would run at once")
	}
}

func TestOutlinesHaveWhatHazardsNeed(t *testing.T) {
	text := web(`environment: [A=1], secrets: [key], deploy: {placement: {constraints: [node.role==manager]}}`) + "secrets: {key: {external: true}}"
	spec := stack("", text).Outlines("shop", nil)[0]
	container := spec.TaskTemplate.ContainerSpec
	got := fmt.Sprint(spec.Labels, container.Env, container.Secrets[0].SecretName, spec.TaskTemplate.Placement.Constraints)
	if want := "map[com.docker.stack.image:shop com.docker.stack.namespace:shop] [A=1]key[node.role==manager]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
