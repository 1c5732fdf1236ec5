package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

const routedWeb = `{"ID":"w1","Spec":{"Name":"web","Labels":{"io.minictl.routes":"a.com:80 b.com/api:80,strip"},
	"TaskTemplate":{"ContainerSpec":{"Image":"shop"}},"Mode":{"Replicated":{"Replicas":1}}},"ServiceStatus":{}}`

func routingDaemon(t *testing.T) *clitest.Daemon {
	d := clitest.Start(t)
	d.Handle("GET /cluster/routes", clitest.JSON(200, `[
		{"Host":"a.com","Port":80,"Service":"web","Ready":1,"Wanted":1,"Answering":["host1"],"Silent":{"host2":"port 80 is taken"},
			"Certificate":{"Serial":"1f","NotAfter":"2099-06-15T12:00:00Z"}},
		{"Host":"b.com","Path":"/api","Port":80,"Service":"web","Ready":1,"Wanted":1,"Answering":["host1"],"Silent":{"host2":"port 80 is taken"},
			"Certificate":{"Error":"b.com has no A record"}}]`))
	d.Handle("GET /cluster/edge", clitest.JSON(200, `{"Version":7,"TrustedProxies":["10.0.0.1/32"]}`))
	d.Handle("PUT /cluster/edge", clitest.Empty(204))
	d.Handle("GET /services", clitest.JSON(200, "["+routedWeb+"]"))
	d.Handle("GET /services/{id}", clitest.JSON(200, routedWeb))
	d.Handle("POST /services/w1/update", clitest.JSON(200, `{}`))
	return d
}

func TestRouteList(t *testing.T) {
	d := routingDaemon(t)
	const trouble = "\nNo answer on host2: port 80 is taken.\nNo certificate for b.com: b.com has no A record.\n"

	for args, want := range map[string]string{
		"route ls -q": "a.com\nb.com/api\n",
		"route ls --format {{.URL}},{{.Expires}},{{.Silent}}": "https://a.com,2099-06-15T12:00:00Z,host2\nhttps://b.com/api,,host2\n",
	} {
		if r := clitest.Run(t, d, strings.Fields(args)...); r.Out != want {
			t.Errorf("%s: %+v", args, r)
		}
	}
	for _, args := range []string{"route ls", "service ls", "service inspect --pretty web"} {
		if r := clitest.Run(t, d, strings.Fields(args)...); !strings.Contains(r.Out, "expires 2099-06-1") || !strings.HasSuffix(r.Out, trouble) {
			t.Errorf("%s: %+v", args, r)
		}
	}
	for _, args := range []string{"route ls --format json", "service ls -q", "service inspect web"} {
		if r := clitest.Run(t, d, strings.Fields(args)...); r.Code != 0 || strings.Contains(r.Out, "No answer") {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestRouteFlags(t *testing.T) {
	d := routingDaemon(t)
	for flags, want := range map[string]string{
		"--route-add C.com:81 --route-add a.com:82":       "b.com/api:80,strip c.com:81 a.com:82",
		"--route-rm https://b.com/api/":                   "a.com:80",
		"--route-rm a.com --route-rm b.com/api:80,strip":  "",
		"--route-rm a.com --route-add a.com,redirect=b.c": "b.com/api:80,strip a.com,redirect=b.c",
	} {
		r := clitest.Run(t, d, strings.Fields("service update -d web "+flags)...)
		var sent swarm.ServiceSpec
		if err := json.Unmarshal([]byte(d.Find(t, "POST", "/services/w1/update").Body), &sent); err != nil || r.Code != 0 ||
			sent.Labels[api.LabelRoutes] != want || strings.Contains(r.Err, "--acme-email") != (want != "") {
			t.Errorf("%s: %v, %+v", flags, sent.Labels, r)
		}
	}

	for flags, want := range map[string]string{"--route-rm b.com": "it has a.com:80 b.com/api", "--route-add a.com": "write a.com:PORT"} {
		if r := clitest.Run(t, d, strings.Fields("service update -d web "+flags)...); r.Code == 0 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", flags, r)
		}
	}

	docker := clitest.Start(t)
	r := clitest.Run(t, docker, strings.Fields("service create -d --no-resolve-image --route a.com:80 shop")...)
	if !strings.Contains(r.Err, "knows no routes") || strings.Contains(strings.Join(docker.Requests(), ""), http.MethodPost) {
		t.Errorf("%+v, %q", r, docker.Requests())
	}
}

func TestSettingsOfRoutes(t *testing.T) {
	d := routingDaemon(t)
	r := clitest.Run(t, d, strings.Fields("cluster update --acme-email me@a.com --trusted-proxy-rm 10.0.0.1 --trusted-proxy-add 10.1.2.3/16,::1")...)
	want := `{"ACMEEmail":"me@a.com","ACME":{},"TrustedProxies":["10.1.0.0/16","::1/128"],"Version":7}`
	if sent := d.Find(t, "PUT", "/cluster/edge").Body; sent != want || r.Code != 0 || !strings.Contains(r.Out, "you accept that CA's terms") {
		t.Errorf("%s, %+v", sent, r)
	}

	for flags, want := range map[string]string{
		"--edge-hosts workers": "all or managers", "--trusted-proxy-rm 10.0.0.2": "has 10.0.0.1/32", "--acme-ca /dev/null": "is empty",
	} {
		if r := clitest.Run(t, d, strings.Fields("cluster update "+flags)...); r.Code == 0 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}

func TestStackDeployReadsRoutes(t *testing.T) {
	d := routingDaemon(t)
	for services, want := range map[string]string{
		`site: {image: x, x-routes: [c.com]}`:                                  "services.site.x-routes: invalid route",
		`site: {image: x, deploy: {labels: [io.minictl.routes=a.com:8]}}`:      "in use by service web",
		`a: {image: x, x-routes: c.com:8}, b: {image: x, x-routes: [c.com:9]}`: "shop_a and shop_b both have",
		`a: {image: x, x-routes: c.com:8}, b: {image: x, ports: ["443:8"]}`:    "shop_b publishes port 443",
		`a: {image: x, ports: [{published: 80, target: 8}]}`:                   "for the route a.com of web",
		`a: {image: x, x-routes: c.com:8, x-schedule: "@daily"}`:               "a job runs to its end",
		`a: {image: x, x-routes: [{name: a.com, port: 8, header: {A: b}}]}`:    "in use by service web",
		`site: {image: x, x-route: [c.com:80]}`:                                "services.site.x-route: not applied",
	} {
		if r := clitest.RunInput(t, d, "services: {"+services+"}", "stack", "deploy", "-c", "-", "shop"); !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", services, r)
		}
	}
}

func TestLogsOfOneSite(t *testing.T) {
	d := routingDaemon(t)
	requests := [][2]string{{"A.com:443", "/1"}, {"a.com", "/api/2"}, {"b.com", "/3"}, {"a.com", "/apiary"}, {"xa.com", "/5"}}
	d.Handle("GET /cluster/routes/logs", func(w http.ResponseWriter, _ *http.Request) {
		for i, request := range requests {
			text := fmt.Sprintf(`{"host": %q, "path": %q}`, request[0], request[1])
			_ = json.NewEncoder(w).Encode(api.LogLine{Host: "host1", Time: fmt.Sprintf("2027-01-01T00:00:0%dZ", i), Text: []byte(text)})
		}
	})

	for args, want := range map[string]string{
		"":                         "/1 /api/2 /3 /apiary /5",
		"https://a.com":            "/1 /api/2 /apiary",
		"a.com/api":                "/api/2",
		"a.com --tail 2":           "/api/2 /apiary",
		"a.com --tail 1 --follow":  "/apiary",
		"a.com --until 1767225600": "/1 /api/2 /apiary",
	} {
		r := clitest.Run(t, d, strings.Fields("route logs --format json "+args)...)
		var paths []string
		for _, match := range regexp.MustCompile(`"path":"([^"]*)"`).FindAllStringSubmatch(r.Out, -1) {
			paths = append(paths, match[1])
		}
		if got := strings.Join(paths, " "); r.Code != 0 || got != want || strings.Contains(r.Err, "no route") {
			t.Errorf("%s: got %s, want %s: %+v", args, got, want, r)
		}
	}

	if r := clitest.Run(t, d, "route", "logs", "c.com"); !strings.Contains(r.Err, "no route has the name c.com") {
		t.Errorf("a mistyped name: %+v", r)
	}
	d.FindWhere(t, "the end of the period", func(r clitest.Request) bool { return r.Query.Get("until") == "2026-01-01T00:00:00Z" })
	d.FindWhere(t, "what follows the tail", func(r clitest.Request) bool { return r.Query.Get("follow") == "1" || r.Query.Get("follow") == "true" })
}
