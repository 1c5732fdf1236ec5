package composefile

import (
	"reflect"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

func TestRoutes(t *testing.T) {
	const base = "services:\n  web:\n    image: nginx\n    x-routes: [a.com:80]\n"
	without := serviceOf(t, mustTranslate(t, web("").write(t), afar), "web").Spec.TaskTemplate

	for _, c := range []struct {
		files
		want string
	}{
		{web(`x-routes: "HTTPS://A.com.:80"`), "a.com:80"},
		{web(`x-routes: [a.com/api:80,strip, www.a.com,redirect=a.com, "b.com:80, issuer=cluster"]`),
			"a.com/api:80,strip www.a.com,redirect=a.com b.com:80,issuer=cluster"},
		{web(`x-routes: "a.com:80, b.com:80"`), "a.com:80 b.com:80"},
		{web(`x-routes: [a.com:80], deploy: {labels: {io.minictl.routes: "b.com:80"}}`), "a.com:80 b.com:80"},
		{web(`deploy: {labels: ["io.minictl.routes=b.com:80,cert=theirs"]}`), "b.com:80,cert=theirs"},
		{web(`x-routes: "${NO_SUCH_NAME:-}"`), ""},
		{web(`x-routes: [a.com:80,sticky,compress,allow=10.0.0.0/8, b.com:80]`), "a.com:80,sticky,compress,allow=10.0.0.0/8 b.com:80"},
		{web(`x-routes: [{name: a.com/x, port: 80, strip: true, sticky: no, hsts: yes, allow: [10.0.0.1, "::/0"]}, b.com:80]`),
			"a.com/x:80,strip,hsts,allow=10.0.0.1/32,allow=::/0 b.com:80"},
		{web(`x-routes: {name: www.a.com, redirect: a.com}`), "www.a.com,redirect=a.com"},
		{web(`x-routes: [{name: a.com, port: "80", header: {x-robots-tag: "noindex, nofollow", Age: 0, Server: ""}}]`),
			"a.com:80,header=Age:0,header=Server:,header=X-Robots-Tag:noindex%2C%20nofollow"},
		{web(`x-routes: [{name: a.com:80, headers: ["A: b", C: d]}]`), "a.com:80,header=A:b,header=C:d"},
		{web(`x-routes: null, x-roles: [admin]`), ""},
		{files{"compose.yaml": strings.Replace(base, "[a.com:80]", "\n      - ${DOMAIN}:80", 1), ".env": "\ufeffDOMAIN=d.com\r\n"}, "d.com:80"},
		{files{"compose.yaml": "\ufeff" + strings.ReplaceAll(strings.Replace(base, "[a.com:80]", "|\n      a.com:80\u00a0\n      b.com:80", 1), "\n", "\r\n")},
			"a.com:80 b.com:80"},
		{files{"compose.yaml": base, "compose.override.yaml": "services: {web: {x-routes: [b.com:80]}}"}, "a.com:80 b.com:80"},
		{files{"compose.yaml": base, "compose.override.yaml": "services: {web: {x-routes: !override [a.com:81]}}"}, "a.com:81"},
		{files{"compose.yaml": base, "compose.override.yaml": "services: {web: {x-routes: !reset []}}"}, ""},
		{files{"base.yaml": base, "compose.yaml": "services: {web: {extends: {file: base.yaml, service: web}}}"}, "a.com:80"},
		{files{"base.yaml": base, "compose.yaml": "services: {web: {extends: {file: base.yaml, service: web}, x-routes: !reset []}}"}, ""},
		{files{"compose.yaml": base + "  debug: {image: nginx, profiles: [debug], x-routes: [nonsense]}"}, "a.com:80"},
	} {
		s := serviceOf(t, mustTranslate(t, c.write(t), afar), "web").Spec
		if s.Labels[api.LabelRoutes] != c.want || !reflect.DeepEqual(s.TaskTemplate, without) {
			t.Errorf("%q: %v, %+v", c.files, s.Labels, s.TaskTemplate.ContainerSpec)
		}
	}

	for keys, want := range map[string]string{
		`x-routes: [a.com]`:                       "compose.yaml:2: services.web.x-routes: invalid route",
		`x-routes: [8000]`:                        "the name that visitors type",
		`x-routes: ["${NO_SUCH_NAME}:80"]`:        "the name that visitors type",
		`x-routes: [*.a.internal:80]`:             "in quotes",
		`x-routes: [a.com: 80]`:                   "no space after its colon",
		`x-routes: {a.com: 80}`:                   "no space after its colon",
		`x-routes: [a.com:80,cert=tls]`:           "tls is not declared",
		`x-route: a.com:80`:                       routing.Misplaced,
		`deploy: {x-routes: [a.com:80]}`:          routing.Misplaced,
		`labels: {io.minictl.routes: "a.com:80"}`: "belongs on a service",

		`x-routes: [a.com:80, auth: team]`:                           "long form",
		`x-routes: [a.com:80,error-page=sorry]`:                      "config sorry is not declared",
		`x-routes: [{name: a.com, port: 80, auth: "${NO_SUCH:-}"}]`:  "auth: the value is empty",
		`x-routes: [{name: a.com, port: 80, auth: null}]`:            "auth: the value is empty",
		`x-routes: [{name: a.com, port: 80, allow: []}]`:             "allow: the value is empty",
		`x-routes: [{name: a.com, port: 80, alow: 10.0.0.1}]`:        "alow: unknown key",
		`x-routes: [{name: a.com:80 b.com, port: 80, allow: "::1"}]`: "one word",
		`x-routes: [{name: a.com, port: 80, header: {A: b, c}}]`:     "quote a value that has commas",
	} {
		_, err := translate(t, Options{Dir: web(keys).write(t)}, afar)
		wantText(t, keys, err, want)
	}
}

func TestRoutesThatCannotBeMerged(t *testing.T) {
	for _, routes := range []string{"b.com:80", "[a.com:81]"} {
		f := web("x-routes: [a.com:80]")
		f["compose.override.yaml"] = "services: {web: {x-routes: " + routes + "}}"
		_, err := translate(t, Options{Dir: f.write(t)}, afar)
		wantText(t, routes, err, "!override")
	}
}

func TestRoutesAtTheTop(t *testing.T) {
	for text, warned := range map[string]bool{
		"x-routes: &r [a.com:80]\nservices: {web: {image: nginx}}":               true,
		"x-routes: &r [a.com:80]\nservices: {web: {image: nginx, x-routes: *r}}": false,
	} {
		p, err := Load(t.Context(), Options{Dir: files{"compose.yaml": text}.write(t)})
		if err != nil || strings.Contains(strings.Join(p.Warnings, ""), routing.Misplaced) != warned {
			t.Errorf("%s: %v, %v", text, p, err)
		}
	}
}

func TestRoutesTakeTheProjectsSecrets(t *testing.T) {
	f := files{"tls.crt": "one", ".env": "KEY=k", "compose.yaml": `
services: {web: {image: nginx, x-routes: ["a.com:80,cert=crt,key=key", "b.com:80,cert=theirs"]}}
secrets: {crt: {file: tls.crt}, key: {environment: KEY}, theirs: {external: true, name: wildcard}}`}

	p, err := Load(t.Context(), Options{Dir: f.write(t)})
	if err != nil {
		t.Fatal(err)
	}
	app, err := p.Application(afar)
	if err != nil {
		t.Fatal(err)
	}

	made, s := p.Select(app, []string{"web"}, true).Secrets, serviceOf(t, app, "web").Spec
	if len(made) != 2 || string(made[0].Data)+string(made[1].Data) != "onek" || len(s.TaskTemplate.ContainerSpec.Secrets) > 0 {
		t.Fatalf("%+v", made)
	}
	wantText(t, "label", s.Labels[api.LabelRoutes], "a.com:80,cert="+made[0].Name+",key="+made[1].Name+" b.com:80,cert=wildcard")

	f["tls.crt"] = "two"
	if next := serviceOf(t, mustTranslate(t, f.write(t), afar), "web").Spec; next.Labels[api.LabelRoutes] == s.Labels[api.LabelRoutes] {
		t.Error("the route does not follow its file")
	}
}
