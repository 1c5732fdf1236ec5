package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestBasesAreRefreshed moves a tag in a real registry, and looks which base each service's image has.
func TestBasesAreRefreshed(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init")
	registry := labRegistry(t, l, h)
	publisher := start(t, l, "host2")
	if err := os.CopyFS(publisher.Path("/etc/docker/certs.d"), os.DirFS(h.Path("/etc/docker/certs.d"))); err != nil {
		t.Fatal(err)
	}
	for _, host := range []*lab.Host{h, publisher} {
		host.MustMinictl("login", "-u", "joe", "-p", "secret", registry)
	}
	base := registry + "/base:1"
	cache := registry + "/cache:1"

	p := newAppFolder(t, "shop")
	publish := func(tag, version string) {
		t.Helper()
		p.write("Published", "FROM busybox\nCOPY published /base\n")
		p.write("published", version)
		p.run(publisher, 0, "minictl build -q -f Published --push -t "+tag+" .")
	}
	deploy := func(flags string) string {
		t.Helper()
		return p.run(h, 0, "minictl deploy "+flags+" 2>&1")
	}
	wantBase := func(when, want string, services ...string) {
		t.Helper()
		for _, service := range services {
			ref := h.MustMinictl("service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "shop_"+service)
			if got := h.MustMinictl("run", "--rm", "--network", "none", strings.TrimSpace(ref), "cat", "/base"); got != want {
				t.Errorf("%s, %s is built on the base %q, want %q", when, service, got, want)
			}
		}
	}

	p.write("compose.yaml", `
services:
  api: {build: {dockerfile: Api}, scale: 0, network_mode: none, pull_policy: build}
  web: {build: {dockerfile: Web}, scale: 0, network_mode: none, pull_policy: build}
  cache: {image: "`+cache+`", scale: 0, network_mode: none}
`)
	p.write("Api", "FROM "+base+"\nENV APP=api\n")
	p.write("Web", "FROM "+base+"\nCOPY code /\n")
	p.write("code", "1")
	publish(base, "first")
	publish(cache, "first")
	deploy("")

	publish(base, "second")
	wantMatch(t, "an unchanged deploy", deploy(""), `is up to date`)
	wantBase("after an unchanged deploy", "first", "api", "web")

	p.write("code", "2")
	deploy("")
	wantBase("after a change of web", "second", "api", "web")
	wantMatch(t, "the deploy after a new base", deploy(""), `is up to date`)
	wantMatch(t, "a dry run without a moved tag", deploy("--pull always --dry-run"), `no changes`)

	publish(base, "third")
	publish(cache, "third")
	plan := deploy("--pull always --dry-run")
	wantMatch(t, "the dry run", plan, `pull +image \S+/base:1, whose tag has moved`)
	wantMatch(t, "the dry run", plan, `pull +image \S+/cache:1, whose tag has moved`)
	wantBase("after a dry run", "second", "api", "web")
	deploy("--pull always")
	wantBase("after --pull always", "third", "api", "web", "cache")
	wantMatch(t, "the deploy after --pull always", deploy(""), `is up to date`)

	// The registry refuses a client that has logged out.
	publish(base, "fourth")
	h.MustMinictl("logout", registry)
	p.write("code", "3")
	wantMatch(t, "a build without the registry", deploy(""), `WARNING: the build uses the stored \S+/base:1`)
	wantBase("without the registry", "third", "web")

	// A tag that the user has pulled stays.
	h.MustMinictl("login", "-u", "joe", "-p", "secret", registry)
	h.MustMinictl("pull", base)
	publish(base, "fifth")
	p.write("code", "4")
	deploy("")
	wantBase("after the user's pull", "fourth", "web")
}
