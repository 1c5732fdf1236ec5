package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// baseSite is a project whose base images another host publishes to a registry.
type baseSite struct {
	*appFolder
	t         *testing.T
	h         *lab.Host // the manager through which the project is deployed
	publisher *lab.Host
	registry  string
	joinLine  []string
}

func newBaseSite(t *testing.T, l *lab.Lab) *baseSite {
	t.Helper()
	s := &baseSite{appFolder: newAppFolder(t, "shop"), t: t, h: start(t, l, "host1"), publisher: start(t, l, "publisher")}
	s.joinLine = joinLine(t, s.h.MustMinictl("cluster", "init"))
	s.registry = labRegistry(t, l, s.h)
	s.h.MustMinictl("login", "-u", "joe", "-p", "secret", s.registry)
	s.logIn(s.publisher)
	return s
}

// logIn gives another host the registry's CA and password.
func (s *baseSite) logIn(h *lab.Host) {
	s.t.Helper()
	if err := os.CopyFS(h.Path("/etc/docker/certs.d"), os.DirFS(s.h.Path("/etc/docker/certs.d"))); err != nil {
		s.t.Fatal(err)
	}
	h.MustMinictl("login", "-u", "joe", "-p", "secret", s.registry)
}

// publish pushes an image whose file /base holds version.
func (s *baseSite) publish(tag, version string) {
	s.t.Helper()
	s.write("Published", "FROM busybox\nCOPY published /base\n")
	s.write("published", version)
	s.run(s.publisher, 0, "minictl build -q -f Published --push -t "+tag+" .")
}

func (s *baseSite) deploy(flags string) string {
	s.t.Helper()
	return s.run(s.h, 0, "minictl deploy "+flags+" 2>&1")
}

func (s *baseSite) wantBase(when, want string, services ...string) {
	s.t.Helper()
	for _, service := range services {
		ref := s.h.MustMinictl("service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "shop_"+service)
		if got := s.h.MustMinictl("run", "--rm", "--network", "none", strings.TrimSpace(ref), "cat", "/base"); got != want {
			s.t.Errorf("%s, %s is built on the base %q, want %q", when, service, got, want)
		}
	}
}

// TestBasesAreRefreshed moves a tag in a real registry, and looks which base each service's image has.
func TestBasesAreRefreshed(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newBaseSite(t, lab.New(t))
	base := s.registry + "/base:1"
	cache := s.registry + "/cache:1"

	s.write("compose.yaml", `
services:
  api: {build: {dockerfile: Api}, scale: 0, network_mode: none, pull_policy: build}
  web: {build: {dockerfile: Web}, scale: 0, network_mode: none, pull_policy: build}
  cache: {image: "`+cache+`", scale: 0, network_mode: none}
`)
	s.write("Api", "FROM "+base+"\nENV APP=api\n")
	s.write("Web", "FROM "+base+"\nCOPY code /\n")
	s.write("code", "1")
	s.publish(base, "first")
	s.publish(cache, "first")
	s.deploy("")

	s.publish(base, "second")
	wantMatch(t, "an unchanged deploy", s.deploy(""), `is up to date`)
	s.wantBase("after an unchanged deploy", "first", "api", "web")

	s.write("code", "2")
	s.deploy("")
	s.wantBase("after a change of web", "second", "web")
	wantMatch(t, "the deploy after a new base", s.deploy(""), `is up to date`)
	s.wantBase("after another image's build", "first", "api")
	s.deploy("--pull always")
	s.wantBase("after --pull always with a current host", "second", "api", "web")
	wantMatch(t, "a dry run without a moved tag", s.deploy("--pull always --dry-run"), `no changes`)

	s.publish(base, "third")
	s.publish(cache, "third")
	plan := s.deploy("--pull always --dry-run")
	wantMatch(t, "the dry run", plan, `pull +image \S+/base:1, whose tag has moved`)
	wantMatch(t, "the dry run", plan, `pull +image \S+/cache:1, whose tag has moved`)
	s.wantBase("after a dry run", "second", "api", "web")
	s.deploy("--pull always")
	s.wantBase("after --pull always", "third", "api", "web", "cache")
	wantMatch(t, "the deploy after --pull always", s.deploy(""), `is up to date`)

	s.h.MustMinictl("stack", "rollback", "shop")
	wantMatch(t, "the deploy after a rollback", s.deploy(""), `is up to date`)
	s.wantBase("after a rollback", "second", "api", "web")

	s.publish(base, "fourth")
	s.write("code", "never")
	s.deploy("--pull never")
	s.wantBase("after --pull never", "third", "web")

	// The registry refuses a client that has logged out.
	s.h.MustMinictl("logout", s.registry)
	s.write("code", "3")
	wantMatch(t, "a build without the registry", s.deploy(""), `WARNING: the build uses the stored \S+/base:1`)
	s.wantBase("without the registry", "third", "web")

	// A tag that the user has pulled stays, and outdates all builds.
	s.h.MustMinictl("login", "-u", "joe", "-p", "secret", s.registry)
	s.h.MustMinictl("pull", base)
	s.publish(base, "fifth")
	s.write("code", "4")
	s.deploy("")
	s.wantBase("after the user's pull", "fourth", "api", "web")
}

// TestStacksKeepTheirImages has two stacks on one tag and one base, and updates only the other.
func TestStacksKeepTheirImages(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newBaseSite(t, lab.New(t))
	db := s.registry + "/db:stable"
	compose := `
services:
  db: {image: "` + db + `", scale: 0, network_mode: none}
  web: {build: ., scale: 0, network_mode: none, pull_policy: build}
`
	s.write("compose.yaml", compose)
	s.write("Dockerfile", "FROM "+db+"\nENV APP=web\n")
	s.publish(db, "first")
	s.deploy("")
	s.deploy("-p acme")
	s.h.MustMinictl("stack", "protect", "shop")
	wantMatch(t, "nothing has moved", s.h.MustMinictl("stack", "outdated"), `^All images are up to date`)

	s.publish(db, "second")
	s.deploy("-p acme --pull always")
	wantMatch(t, "after the other's update", s.deploy(""), `(?s)shop keeps its \S+/db:stable.*is up to date`)
	wantMatch(t, "--pull never", s.deploy("--pull never"), `is up to date`)
	wantMatch(t, "the list", s.h.MustMinictl("stack", "outdated"),
		`\nshop +shop_db +\S+/db:stable +\w{12} +\w{12} *\nshop +shop_web +\S+/db:stable +\w{12} +\w{12} +base\n`+
			`\n.*\n +minictl deploy -p shop --pull always\n$`)

	s.publish(db, "third")
	s.run(s.h, 0, "minictl compose -p acme pull && minictl pull "+db)
	s.write("compose.yaml", compose+"  dump: {image: '"+db+"', scale: 0, network_mode: none}\n")
	s.deploy("")
	s.wantBase("after pulls for others", "first", "db", "web", "dump")
	wantMatch(t, "-q", s.h.MustMinictl("stack", "outdated", "-q"), `^acme\nshop\n$`)

	s.run(s.h, 0, "minictl compose pull && minictl compose -p acme pull")
	s.deploy("")
	s.wantBase("after its own pull", "third", "db", "web", "dump")

	// The other's next update must not take this stack back to an earlier build.
	s.publish(db, "fourth")
	s.deploy("--pull always")
	wantMatch(t, "after its own update", s.h.MustMinictl("stack", "outdated", "shop"), `^All images are up to date`)
	s.publish(db, "fifth")
	s.deploy("-p acme --pull always")
	wantMatch(t, "after the other's next update", s.deploy(""), `is up to date`)
	s.wantBase("in the end", "fourth", "db", "web", "dump")

	s.h.MustMinictl("logout", s.registry)
	wantMatch(t, "a denial", s.run(s.h, 1, "minictl stack outdated acme 2>&1"), `(?s)acme_db .*not checked.*could not be checked.*denied`)
}

// A service that runs a build's base must not be updated by the plain deploy after a failed one.
func TestFailedPullAlwaysMovesNoServicesTag(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newBaseSite(t, lab.New(t))
	base := s.registry + "/base:1"
	s.write("compose.yaml", `
services:
  web: {build: ., scale: 0, network_mode: none, pull_policy: build}
  db: {image: "`+base+`", scale: 0, network_mode: none}
`)
	s.write("Dockerfile", "FROM "+base+"\nRUN grep -v broken /base\n")
	s.publish(base, "first")
	s.deploy("")

	s.publish(base, "broken")
	s.run(s.h, 1, "minictl deploy --pull always")
	wantMatch(t, "the next deploy", s.deploy(""), `is up to date`)
	s.wantBase("after a failed deploy", "first", "web", "db")

	s.publish(base, "second")
	s.deploy("--pull always")
	s.wantBase("after --pull always", "second", "web", "db")
	wantMatch(t, "the next deploy", s.deploy(""), `is up to date`)
}

func TestBasesThroughTwoHosts(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	s := newBaseSite(t, l)
	stale := start(t, l, "host2")
	stale.MustMinictl(s.joinLine...)
	s.logIn(stale)

	base := s.registry + "/base:1"
	s.write("compose.yaml", "services:\n  web: {build: ., scale: 0, network_mode: none, pull_policy: build}\n")
	s.write("Dockerfile", "FROM "+base+"\nENV APP=web\n")
	s.publish(base, "first")
	stale.MustMinictl("pull", base)
	s.publish(base, "second")
	s.h.MustMinictl("pull", base)
	s.run(stale, 0, "minictl deploy")
	s.wantBase("through the host with the old base", "first", "web")

	wantMatch(t, "a dry run", s.deploy("--pull always --dry-run"), `base:1, whose tag has moved`)
	s.deploy("--pull always")
	s.wantBase("after --pull always", "second", "web")
	wantMatch(t, "a dry run through the other host", s.run(stale, 0, "minictl deploy --pull always --dry-run"), `no changes`)

	s.h.MustMinictl("rmi", base)
	wantMatch(t, "a dry run without the base", s.deploy("--pull always --dry-run"), `no changes`)
	s.h.MustMinictl("logout", s.registry)
	s.write("Dockerfile", "FROM "+base+"\nENV APP=changed\n")
	wantMatch(t, "only the old base is left", s.run(s.h, 1, "minictl deploy 2>&1"), `no host has the running release's base`)
	s.h.MustMinictl("login", "-u", "joe", "-p", "secret", s.registry)
	s.deploy("")

	s.h.MustMinictl("logout", s.registry)
	stale.MustMinictl("logout", s.registry)
	s.write("Dockerfile", "FROM "+base+"\nENV APP=again\n")
	wantMatch(t, "a build without the registry", s.run(stale, 0, "minictl deploy"), `shop_web stays on the running release's \S+/base:1`)
	s.wantBase("again through the host with the old base", "second", "web")
	wantMatch(t, "the next deploy", s.run(stale, 0, "minictl deploy"), `is up to date`)
}

func TestPullAlwaysKeepsALocalBase(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newBaseSite(t, lab.New(t))
	base := s.registry + "/unpublished:1"
	s.h.MustMinictl("tag", "busybox", base)
	s.write("compose.yaml", "services:\n  web: {build: ., scale: 0, network_mode: none, pull_policy: build}\n")
	s.write("Dockerfile", "FROM "+base+"\nENV APP=web\n")
	wantMatch(t, "the deploy", s.deploy("--pull always"), `stays on this host's \S+/unpublished:1`)
}

func TestPullAlwaysTakesThePlatformOfFrom(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newBaseSite(t, lab.New(t))
	tool := s.registry + "/tool:1"
	s.write("compose.yaml", "services:\n  web: {build: ., scale: 0, network_mode: none, pull_policy: build}\n")
	s.write("Dockerfile", "FROM --platform=linux/s390x "+tool+" AS tool\nFROM busybox\nCOPY --from=tool /base /base\n")
	s.write("Tool", "FROM scratch\nCOPY published /base\n")

	for _, version := range []string{"first", "second"} {
		s.write("published", version)
		s.run(s.publisher, 0, "minictl build -q -f Tool --platform linux/s390x --push -t "+tool+" .")
		s.run(s.publisher, 0, "REGISTRY="+s.registry+"; "+wrapInIndex)
		s.deploy("--pull always")
		s.wantBase("after --pull always", version, "web")
	}
}

// wrapInIndex points tool:1 at an index that has only its present image.
const wrapInIndex = `set -e
api() { curl -fsS -u joe:secret --cacert /etc/docker/certs.d/$REGISTRY/ca.crt https://$REGISTRY/v2/tool/manifests/1 "$@"; }
type=$(api -o manifest -w '%{content_type}' -H 'Accept: application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.v2+json')
index=application/vnd.oci.image.index.v1+json
printf '{"schemaVersion": 2, "mediaType": "%s", "manifests": [{"mediaType": "%s", "digest": "sha256:%s", "size": %s, %s}]}' \
  $index $type $(sha256sum <manifest | cut -c 1-64) $(wc -c <manifest) '"platform": {"os": "linux", "architecture": "s390x"}' |
  api -X PUT -H "Content-Type: $index" --data-binary @-`
