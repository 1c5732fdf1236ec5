package e2e

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"
	"golang.org/x/net/http2"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
)

// builder is a client's build command on one host.
type builder struct {
	t    *testing.T
	h    *lab.Host
	line []string
}

func minictlBuilder(t *testing.T, h *lab.Host) builder {
	t.Helper()
	bin, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}
	return builder{t, h, []string{bin, "build"}}
}

// dockerBuilder needs project to have installed the plugins.
func dockerBuilder(t *testing.T, h *lab.Host, env string, verb ...string) builder {
	line := []string{"env", env, "docker", "--config", filepath.Join(h.Dir(), "docker-config"), "-H", "unix://" + lab.Socket}
	return builder{t, h, append(line, verb...)}
}

// try returns standard output and standard error together. stdin is the input.
func (b builder) try(stdin string, args ...string) (string, int) {
	out, errs, code := b.h.RunInput(b.t.Context(), stdin, append(b.line[:len(b.line):len(b.line)], args...)...)
	return out + errs, code
}

func (b builder) must(stdin string, args ...string) string {
	b.t.Helper()
	out, code := b.try(stdin, args...)
	if code != 0 {
		b.t.Fatalf("build %v: code %d\n%s", args, code, out)
	}
	return out
}

func (b builder) fails(pattern, stdin string, args ...string) {
	b.t.Helper()
	out, code := b.try(stdin, args...)
	if code == 0 {
		b.t.Errorf("build %v works:\n%s", args, out)
	}
	wantMatch(b.t, strings.Join(args, " "), out, pattern)
}

// folder writes files into a new directory, which hosts see too.
func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestBuild builds with every client, on hosts that have only runc and no way to a registry.
func TestBuild(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h, other := pair(t, l)
	c := project(t, h)

	t.Run("minictl", func(t *testing.T) { buildsLikeDocker(t, minictlBuilder(t, h), "minictl") })
	t.Run("classic", func(t *testing.T) { buildsLikeDocker(t, dockerBuilder(t, h, "DOCKER_BUILDKIT=0", "build"), "classic") })
	t.Run("buildx", func(t *testing.T) {
		b := dockerBuilder(t, h, "DOCKER_BUILDKIT=1", "buildx", "build")
		buildsLikeDocker(t, b, "buildx")
		buildsWithSession(t, b)
	})

	t.Run("session", func(t *testing.T) { buildsWithSession(t, minictlBuilder(t, h)) })
	t.Run("contexts", func(t *testing.T) { buildsFromAnywhere(t, l, minictlBuilder(t, h)) })
	t.Run("archives", func(t *testing.T) { buildsArchives(t, l, h) })
	t.Run("upload", func(t *testing.T) { buildsUploadWithSession(t, h) })
	t.Run("sdk", func(t *testing.T) { sdk(t, h, "build") })
	t.Run("again", func(t *testing.T) { buildsOnlyWhatChanged(t, l, minictlBuilder(t, h)) })
	t.Run("network", func(t *testing.T) { buildsOnTheBridge(t, l, minictlBuilder(t, h)) })
	t.Run("registry", func(t *testing.T) { buildsFromRegistry(t, l, minictlBuilder(t, h)) })

	t.Run("cluster", func(t *testing.T) {
		minictlBuilder(t, other).must("FROM busybox\nRUN echo theirs >/base\n", "-t", "base:2", "-")
		minictlBuilder(t, h).must("FROM base:2\nRUN echo ours >>/base\nCMD [\"cat\", \"/base\"]\n", "-t", "job:1", "-")

		h.MustMinictl("service", "create", "-q", "--name", "job", "--mode", "replicated-job", "--constraint", "node.hostname==host2", "job:1")
		wantMatch(t, "the job's log", h.MustMinictl("service", "logs", "job"), `(?s)@host2.*theirs.*ours`)
	})

	t.Run("ssh", func(t *testing.T) {
		b := minictlBuilder(t, other)
		b.line = []string{"env", "PATH=" + sshd.Start(t, l, h, "2222") + ":" + os.Getenv("PATH"), b.line[0], "-H", "ssh://root@" + h.Addr().String() + ":2222", "build"}
		b.must("", "-t", "far:1", folder(t, map[string]string{"Dockerfile": "FROM busybox\nCOPY a /\n", "a": "sent"}))
		wantMatch(t, "the image", h.MustMinictl("run", "--rm", "far:1", "cat", "/a"), "^sent$")
	})

	t.Run("compose", func(t *testing.T) {
		c.t, c.dir = t, folder(t, map[string]string{
			"compose.yaml": "services:\n  app:\n    image: composed:1\n    build: {context: ., args: {V: composed}}\n",
			"Dockerfile":   "FROM busybox\nARG V=none\nRUN --mount=type=tmpfs,target=/t echo v$V >/v\nCMD [\"cat\", \"/v\"]\n",
		})
		wantMatch(t, "up --build", c.must("up", "--build"), `(?s)bake definitions.*app-1 +\| vcomposed`)
		c.must("down")
	})

	t.Run("prune", func(t *testing.T) {
		cache := func() string {
			return lines(h.MustMinictl("system", "df", "--format", "{{.Type}} {{.TotalCount}} {{.Size}}"))[3]
		}

		awaitIdleCache(l, h)
		wantMatch(t, "df", cache(), `^Build Cache [1-9]\d* [\d.]+MB$`)
		wantMatch(t, "nothing is old", h.MustMinictl("builder", "prune", "-f", "--filter", "until=1h"), `^Total reclaimed space: 0B\n$`)
		wantMatch(t, "prune", h.MustMinictl("builder", "prune", "-f"), `Total reclaimed space: [\d.]+MB`)
		wantMatch(t, "docker's prune", h.MustDocker("builder", "prune", "-af"), "0B")
		wantMatch(t, "df", cache(), "^Build Cache 0 0B$")
		wantMatch(t, "an image without its cache", h.MustMinictl("run", "--rm", "composed:1"), "vcomposed")
	})
}

// awaitIdleCache waits until the last build has let go of its records, which it does a moment after its answer.
func awaitIdleCache(l *lab.Lab, h *lab.Host) {
	l.Eventually(patient, func() error {
		if active := lines(h.MustMinictl("system", "df", "--format", "{{.Active}}"))[3]; active != "0" {
			return errf("%s records of the build cache are in use", active)
		}
		return nil
	})
}

// buildsLikeDocker tries what all clients have.
func buildsLikeDocker(t *testing.T, b builder, app string) {
	h := b.h
	dir := folder(t, map[string]string{
		"Dockerfile":    "FROM busybox AS base\nARG V=none\nRUN echo v$V >/v\nFROM base\nCOPY . /ctx/\nCMD [\"cat\", \"/v\"]\n",
		".dockerignore": "secret\nDockerfile\n.dockerignore\n", "secret": "s", "a.txt": "a", "Broken": "FROM busybox\nRUN exit 7\n",
	})

	out := b.must("", "-t", app+":1", "-t", app, "--build-arg", "V="+app, "--label", "k=l", "--iidfile", "/run/iid", dir)
	id := strings.TrimSpace(sh(h, "cat /run/iid"))
	if app != "buildx" {
		wantMatch(t, "output", out, `(?s)RUN echo v.*Successfully built `+id[7:19]+"\nSuccessfully tagged "+app+":1\nSuccessfully tagged "+app+":latest\n")
	}

	wantMatch(t, "the ID", h.MustMinictl("run", "--rm", id, "sh", "-c", "cat /v; ls -A /ctx"), "^v"+app+"\nBroken\na.txt\n$")
	wantMatch(t, "inspect", h.MustMinictl("image", "inspect", "-f", "{{.Id}} {{.Config.Labels.k}}", app), "^"+id+" l\n$")

	// A second image under the names leaves the first one dangling, as a pull does.
	h.MustMinictl("rmi", app)
	second := lines(b.must("", "-q", "-t", app+":1", "--target", "base", dir))[0]
	wantMatch(t, "the target", h.MustMinictl("run", "--rm", second, "sh", "-c", "cat /v; ls -d /ctx 2>&1; true"), "^vnone\n.*No such file")
	wantMatch(t, "dangling", h.MustMinictl("images", "-q", "--no-trunc", "--filter", "dangling=true"), id)
	events := h.MustMinictl("events", "--since", "1", "--until", time.Now().Format(time.RFC3339Nano), "--filter", "event=tag")
	wantMatch(t, "events", events, "image tag "+second+" .*name="+app+":1")

	b.fails("exit code: 7", "", "-f", dir+"/Broken", dir)
}

// buildsWithSession tries what the builder fetches from the client while it builds.
func buildsWithSession(t *testing.T, b builder) {
	dir := folder(t, map[string]string{"token": "from-a-file", "extra.txt": "named"})
	b.h.MustRun("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", dir+"/key")
	b.line = append([]string{"env", "TOKEN=from-the-environment"}, b.line...)

	b.must(`FROM alias AS work
COPY --from=more extra.txt /out/
RUN --mount=type=secret,id=file --mount=type=secret,id=env,env=TOKEN --mount=type=ssh <<END
set -e
test -S $SSH_AUTH_SOCK
echo $(cat /out/extra.txt /run/secrets/file) $TOKEN $(ulimit -n) $(grep gate /etc/hosts) $(df -m /dev/shm | awk 'NR==2 {print $2}') >/out/seen
END
FROM scratch
COPY --from=work /out/seen /
`, "-f", "-", "--no-cache", "-o", dir+"/result", "--secret", "id=file,src="+dir+"/token", "--secret", "id=env,env=TOKEN", "--ssh", "default="+dir+"/key",
		"--build-context", "more="+dir, "--build-context", "alias=docker-image://busybox", "--ulimit", "nofile=777", "--shm-size", "7m",
		"--add-host", "gate:host-gateway", t.TempDir())

	seen, err := os.ReadFile(dir + "/result/seen")
	if want := "namedfrom-a-file from-the-environment 777 172.17.0.1 gate 7\n"; string(seen) != want {
		t.Errorf("the step saw %q, want %q: %v", seen, want, err)
	}
}

// buildsFromAnywhere tries the contexts that are no folder.
func buildsFromAnywhere(t *testing.T, l *lab.Lab, b builder) {
	h := b.h
	dir := folder(t, map[string]string{"Dockerfile": "FROM busybox\nCOPY a* /\n", "a": "packed", "a.key": "secret", ".dockerignore": "*.key"})
	sh(h, "cd "+dir+" && tar czf context.tgz Dockerfile a* .d* && git init -q -b main && git add Dockerfile a* .d* && "+
		"git -c user.name=n -c user.email=n@lab commit -qm first")

	h.Start("busybox", "httpd", "-f", "-p", "127.0.0.1:8081", "-h", dir)
	h.Start("git", "daemon", "--listen=127.0.0.1", "--export-all", "--base-path="+dir)
	awaitPorts(t, l, h, "8081", "9418")

	for where, stdin := range map[string]string{
		"-": sh(h, "cat "+dir+"/context.tgz"), "http://127.0.0.1:8081/context.tgz": "", "git://127.0.0.1/.git#main": "",
	} {
		id := strings.TrimSpace(b.must(stdin, "-q", where))
		wantMatch(t, where, h.MustMinictl("run", "--rm", id, "sh", "-c", "cat /a*"), "^packed$")
	}

	local := folder(t, map[string]string{"Mine": "FROM busybox\nCOPY a* /\nRUN test ! -e /a -a -e /a.key\n", "Mine.dockerignore": "a"})
	b.must("", "-f", local+"/Mine", "http://127.0.0.1:8081/context.tgz")

	b.must("FROM busybox\nENTRYPOINT [\"sh\", \"-c\", \"exit 42\"]\n", "-t", "frontend", "-")
	b.fails("exit code: 42", "# syntax=frontend\n", "-")

	b.fails(`(?s)>>> RUM true.*unknown instruction: RUM`, "FROM busybox\nRUM true\n", "-")
	b.fails(`\.dockerignore: line 1: a zero byte`, "", folder(t, map[string]string{"Dockerfile": "FROM busybox", ".dockerignore": "secret\x00"}))
	b.fails(`Missing: no such file`, "", "-f", dir+"/Missing", dir)
	b.fails(`one platform and no attestations`, "FROM busybox\n", "--build-arg", "BUILDKIT_MULTI_PLATFORM=1", "-")
}

// packable returns a context whose build fails unless it gets the right files, and a tar command that lacks only the format.
func packable(t *testing.T) (dir, tar string) {
	t.Helper()
	long := strings.Repeat("n", 120) // needs a header of its own
	dir = folder(t, map[string]string{
		"Dockerfile":    "FROM busybox\nCOPY . /src\nRUN set -x; test \"$(ls -A /src) $(stat -c %u:%g /src/kept.key)\" = 'kept.key 0:0'\n",
		".dockerignore": "Dockerfile\n.dockerignore\n*.key\n!kept.key\nnnn*\n", "kept.key": "k", "secret.key": "s", long: "",
	})
	return dir, "cd " + dir + " && tar -c --owner 1000 --group 1000 "
}

// buildsArchives gives every dialect, gzip and xz to one client, and the dialect that is hardest to recognize to all.
func buildsArchives(t *testing.T, l *lab.Lab, h *lab.Host) {
	const files = " Dockerfile .dockerignore *.key"
	dir, tar := packable(t)
	own := minictlBuilder(t, h)
	for _, format := range []string{"-H v7", "-H ustar", "-H gnu nnn*", "-H pax --pax-option comment=" + strings.Repeat("c", 600), "-H pax -z", "-J"} {
		own.must(sh(h, tar+format+files), "-")
	}

	pax := sh(h, tar+"-H pax"+files+" | tee pax.tar")
	h.Start("busybox", "httpd", "-f", "-p", "127.0.0.1:8083", "-h", dir)
	awaitPorts(t, l, h, "8083")

	for _, b := range []builder{own, dockerBuilder(t, h, "DOCKER_BUILDKIT=0", "build"), dockerBuilder(t, h, "DOCKER_BUILDKIT=1", "buildx", "build")} {
		b.must(pax, "-")
		b.must("", "http://127.0.0.1:8083/pax.tar")
	}
	own.fails("read the build context: .*unexpected EOF", pax[:1600], "-")
}

// buildsUploadWithSession does as dockerode: the context is the request's body, and what is secret stays in a session.
func buildsUploadWithSession(t *testing.T, h *lab.Host) {
	c, err := client.New(client.WithHost("unix://" + h.SocketPath()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	session, err := c.DialHijack(t.Context(), "/session", "h2c", map[string][]string{"X-Docker-Expose-Session-Uuid": {"s1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()

	secret := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		_, _ = io.WriteString(w, "\x00\x00\x00\x00\x06"+"\x0a\x04kept") // gRPC's frame, and a message with one field
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	})
	go new(http2.Server).ServeConn(session, &http2.ServeConnOpts{Handler: secret}) //nolint:staticcheck // net/http serves only listeners

	dir := folder(t, map[string]string{"Dockerfile": "FROM busybox\nCOPY . /\nRUN --mount=type=secret,id=token grep kept /run/secrets/token\n"})
	res, err := c.ImageBuild(t.Context(), strings.NewReader(sh(h, "tar -cC "+dir+" .")), client.ImageBuildOptions{Version: "2", SessionID: "s1"})
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()

	answer, _ := io.ReadAll(res.Body)
	wantMatch(t, "the answer", string(answer), `moby\.image\.id`)
}

// awaitPorts waits until the host's own programs listen on loopback.
func awaitPorts(t *testing.T, l *lab.Lab, h *lab.Host, ports ...string) {
	t.Helper()
	for _, port := range ports {
		l.Eventually(soon, func() error {
			c, err := h.Dial(t.Context(), "tcp", "127.0.0.1:"+port)
			if err != nil {
				return err
			}
			return c.Close()
		})
	}
}

// buildsOnlyWhatChanged checks what a deploy relies on.
func buildsOnlyWhatChanged(t *testing.T, l *lab.Lab, b builder) {
	dir := folder(t, map[string]string{
		"Dockerfile": "FROM busybox\nCOPY . /src/\nRUN head -c 16 /dev/urandom >/random\nENV A=b\n", "line": "one", "large": strings.Repeat("x", 2<<20),
	})
	digest := func() string {
		awaitIdleCache(l, b.h)

		var found struct{ Descriptor struct{ Digest string } }
		text := sh(b.h, "curl -sf --unix-socket "+lab.Socket+" http://minictl/distribution/again:1/json")
		if err := json.Unmarshal([]byte(text), &found); err != nil || found.Descriptor.Digest == "" {
			t.Fatalf("%q: %v", text, err)
		}
		return found.Descriptor.Digest
	}

	wantMatch(t, "first build", b.must("", "-t", "again:1", dir), `transferring context: 2\.\d+MB`)
	first := digest()
	if b.must("", "-t", "again:1", dir); digest() != first {
		t.Error("a build without a change has made another manifest")
	}

	if err := os.WriteFile(dir+"/line", []byte("another"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out := b.must("", "-t", "again:1", dir); digest() == first || strings.Contains(out, "MB") {
		t.Errorf("after an edit, want another image and only that file sent:\n%s", out)
	}

	for _, text := range []string{"one", "two"} { // of one size and date
		err := errors.Join(os.WriteFile(dir+"/line", []byte(text), 0o644), os.Chtimes(dir+"/line", time.Time{}, time.Unix(1e9, 0)))
		if err != nil {
			t.Fatal(err)
		}
		before := digest()
		if out := b.must("", "-t", "again:1", dir); digest() == before || strings.Contains(out, "MB") {
			t.Errorf("after an edit with an earlier date, want another image and only that file sent:\n%s", out)
		}
	}
}

// buildsOnTheBridge checks that a step reaches what a container does.
func buildsOnTheBridge(t *testing.T, l *lab.Lab, b builder) {
	h := b.h
	dir := folder(t, map[string]string{"index.html": "served"})
	h.Start("busybox", "httpd", "-f", "-p", "8082", "-h", dir)
	awaitPorts(t, l, h, "8082")
	l.Name("mirror.lab", h.Addr())

	const (
		byName     = "FROM busybox\nRUN wget -qO- http://mirror.lab:8082/ | grep served\n"
		byLoopback = "FROM busybox\nRUN wget -qO- http://127.0.0.1:8082/\n"
	)
	b.must(byName, "-")
	b.fails("exit code: 1", byName, "--network", "none", "-")
	b.fails("Connection refused", byLoopback, "-")
	b.must(byLoopback, "--network", "host", "-")
}

// buildsFromRegistry needs the client's password and the host's CA.
func buildsFromRegistry(t *testing.T, l *lab.Lab, b builder) {
	h := b.h
	addr := labRegistry(t, l, h)
	base, cache := addr+"/base:1", addr+"/cache:1"
	h.MustMinictl("login", "-u", "joe", "-p", "secret", addr)
	b.must("FROM busybox\nRUN echo pushed >/base\n", "-t", base, "--push", "-")
	h.MustMinictl("rmi", base)

	dockerfile := "FROM " + base + "\nRUN grep pushed /base && head -c 16 /dev/urandom >/random\n"
	id := b.must(dockerfile, "-q", "--cache-to", cache, "-")
	b.must("FROM "+strings.TrimSpace(h.MustMinictl("image", "inspect", "-f", "{{index .RepoDigests 0}}", base))+"\nRUN true\n", "-")

	h.MustMinictl("rmi", strings.TrimSpace(id))
	awaitIdleCache(l, h)
	h.MustMinictl("builder", "prune", "-f")
	if again := b.must(dockerfile, "-q", "--cache-from", cache, "-"); again != id {
		t.Errorf("from the registry's cache: %s, want %s", again, id)
	}

	// The base image is here now, so only --pull asks the registry.
	h.MustMinictl("logout", addr)
	b.must(dockerfile, "-")
	b.fails("denied|no basic auth credentials", dockerfile, "--pull", "-")
}
