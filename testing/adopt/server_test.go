package adopt

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/registry"
)

func TestMain(m *testing.M) { lab.Main(m) }

// patient is the timeout for anything to happen on a busy machine.
const patient = 2 * time.Minute

// server is a host with Docker and minictl.
type server struct {
	*lab.Host
	t       *testing.T
	lab     *lab.Lab
	client  *lab.Host
	release dockerd.Release
	docker  *dockerd.Engine
	dir     string // has a folder for each project
	bin     string
}

// undumped keeps a lab from dumping its hosts after a failure, which would bury the commands' output.
type undumped struct{ *testing.T }

func (undumped) Failed() bool { return false }

// newServer gives Docker some images from bin/images, and minictl none.
func newServer(t *testing.T, images ...string) *server {
	t.Helper()
	return newServerWith(t, dockerd.Trixie, images...)
}

func newServerWith(t *testing.T, release dockerd.Release, images ...string) *server {
	t.Helper()
	l := lab.New(undumped{t})
	s := &server{Host: l.Host("host1"), t: t, lab: l, client: l.Client("client"), release: release, bin: t.TempDir()}
	s.dir = filepath.Join(s.Dir(), "srv")
	check(t, os.CopyFS(s.dir, os.DirFS("testdata")))
	s.boot()

	minictl, err := lab.Binary()
	check(t, err)
	plugin, err := lab.Unpacked("cli-plugins/docker-compose")
	check(t, err)
	check(t, os.Symlink(minictl, filepath.Join(s.bin, "minictl")))
	check(t, os.Symlink(s.docker.Program("docker"), filepath.Join(s.bin, "docker")))
	check(t, os.Mkdir(filepath.Join(s.bin, "cli-plugins"), 0o755))
	check(t, os.Symlink(plugin, filepath.Join(s.bin, "cli-plugins/docker-compose")))

	s.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	for _, image := range images {
		file, err := filepath.Abs("../../bin/images/" + image + ".tar")
		check(t, err)
		s.sh("docker load -q -i " + file)
	}
	return s
}

// boot starts both engines.
func (s *server) boot() {
	s.t.Helper()
	check(s.t, os.Symlink(dockerd.DataRoot, s.Path("/var/lib/docker")))

	var err error
	s.docker, err = s.release.Start(s.Host)
	check(s.t, err)
	s.Daemon()
}

// join adds a host to the cluster.
func (s *server) join(name string) {
	s.t.Helper()
	h := s.lab.Host(name)
	h.Daemon()
	h.MustMinictl("cluster", "join", "--token", s.sh("minictl cluster token -q"), s.Addr().String())
}

// newShopServer runs the three projects in Docker, and then publishes version 2 of the wiki under the tag of version 1.
func newShopServer(t *testing.T) *server {
	t.Helper()
	s := newServer(t, "busybox", "servers/postgres", "apps/traefik")
	r, err := registry.Prepare(t.Context(), t.TempDir(), registry.Options{Listen: "127.0.0.1:5000", Dial: s.Dial})
	check(t, err)
	s.Start(r.Args()...)
	check(t, r.Await(nil))

	publish := func(version string) {
		s.makeImage("127.0.0.1:5000/wiki:latest", version)
		s.sh("docker push -q 127.0.0.1:5000/wiki:latest")
	}
	publish("1")
	s.sh("docker network create proxy && for p in proxy shop wiki; do (cd $p && docker compose up -d --quiet-pull); done")
	publish("2")
	s.awaitPage("wiki.test", "1")
	return s
}

// makeImage gives Docker a busybox whose file /version has a text.
func (s *server) makeImage(tag, version string) {
	s.t.Helper()
	s.sh(fmt.Sprintf("docker run --name draft --network none busybox sh -c 'echo %s >/version' && docker commit draft %s && docker rm draft", version, tag))
}

func (s *server) write(file, text string) {
	s.t.Helper()
	check(s.t, os.MkdirAll(filepath.Dir(filepath.Join(s.dir, file)), 0o755))
	check(s.t, os.WriteFile(filepath.Join(s.dir, file), []byte(text), 0o644))
}

func (s *server) shell(line string) []string {
	return []string{"env", "-C", s.dir, "PATH=" + s.bin + ":" + os.Getenv("PATH"), "DOCKER_CONFIG=" + s.bin, "DOCKER_HOST=unix://" + dockerd.Socket,
		"bash", "-eo", "pipefail", "-c", "exec 2>&1; " + line}
}

// run types a line, and returns the output. It fails the test unless the line exits with wantCode.
func (s *server) run(wantCode int, line string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*patient)
	defer cancel()

	out, _, code := s.Run(ctx, s.shell(line)...)
	if code != wantCode {
		s.t.Fatalf("%s: exit code %d, want %d:\n%s", line, code, wantCode, out)
	}
	if strings.Contains(line, "minictl adopt") {
		s.t.Logf("# %s\n%s", line, out)
	}
	return strings.TrimSpace(out)
}

func (s *server) sh(line string) string {
	s.t.Helper()
	return s.run(0, line)
}

func (s *server) fails(line string) string {
	s.t.Helper()
	return s.run(1, line)
}

// want fails the test unless a text matches all patterns.
func (s *server) want(text string, patterns ...string) {
	s.t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			s.t.Errorf("no %q in:\n%s", pattern, text)
		}
	}
}

// await repeats a line until its output matches.
func (s *server) await(line, pattern string) {
	s.t.Helper()
	s.lab.Eventually(patient, func() error {
		out, _, _ := s.Run(s.t.Context(), s.shell(line)...)
		if !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s: no %q in:\n%s", line, pattern, out)
		}
		return nil
	})
}

// dockersContainers lists the name, the state and the restart policy of each.
func (s *server) dockersContainers() string {
	s.t.Helper()
	return s.sh("docker inspect -f '{{.Name}} {{.State.Status}} {{.HostConfig.RestartPolicy}}' $(docker ps -aq) | sort")
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
