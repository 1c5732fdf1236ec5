package build

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/docker/cli/cli/config"
	buildkit "github.com/moby/buildkit/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// runAgainst runs minictl build on a daemon that serves /grpc with grpc, and answers /build as the last release does.
func runAgainst(t *testing.T, grpc http.HandlerFunc, args ...string) (string, error) {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/grpc":
			grpc(w, r)
		case strings.HasSuffix(r.URL.Path, "/build"):
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, `{"stream":"built `+r.URL.Query().Get("t")+`"}`)
		case strings.HasSuffix(r.URL.Path, "/push"):
			_, _ = io.WriteString(w, `{"stream":", pushed `+r.URL.Query().Get("tag")+`"}`)
		}
	}))
	defer srv.Close()

	var out strings.Builder
	c := console.New(io.NopCloser(strings.NewReader("FROM busybox\n")), &out, io.Discard)
	c.Daemon.Host = "tcp://" + srv.Listener.Addr().String()
	config.SetDir(t.TempDir())

	cmd := NewCommand(c)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// upgrade accepts the connection, and hangs up.
func upgrade(w http.ResponseWriter, _ *http.Request) {
	if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		_, _ = io.WriteString(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
		_ = conn.Close()
	}
}

func TestRefusals(t *testing.T) {
	for args, want := range map[string]string{
		"--network web .":                       `network "web" is not supported`,
		"--platform linux/amd64,linux/arm64 .":  "an image here has one platform",
		"--allow security.insecure .":           "--allow security.insecure is not supported",
		"--no-cache --no-cache-filter a .":      "cannot be used together",
		"--sbom true .":                         "--sbom true is not supported",
		"-f - -":                                "can't use stdin for both",
		"-f Other -":                            "ambiguous Dockerfile source",
		"-t Upper .":                            "must be lowercase",
		"/no/such/folder":                       `path "/no/such/folder" not found`,
		"--secret id=a,src=/no/such/file .":     "--secret: failed to stat /no/such/file",
		"--ssh default=/no/such/key .":          "--ssh: ",
		"--build-context a .":                   "--build-context a: want NAME=SOURCE",
		"--build-context a=oci-layout:///x .":   "--build-context a=oci-layout:///x: not supported",
		"--cache-from type=s3,bucket=b .":       "--cache-from type=s3 is not supported",
		"--push .":                              "tag is needed when pushing to registry",
		"-o type=registry .":                    "tag is needed when pushing to registry",
		"-o type=image,compression=zstd .":      "compression is not supported; an image takes name and push",
		"-o type=image,push=maybe .":            "push takes true or false",
		"-o type=floppy .":                      "--output type=floppy: want a type of",
		"--progress fancy .":                    "--progress fancy: invalid progress mode",
		"--progress quiet --build-arg A=b -q .": "BuildKit went away",
	} {
		if _, err := runAgainst(t, upgrade, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

// refuse answers as a daemon without a BuildKit of its own does.
func refuse(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotImplemented) }

func TestOutputsThatAreImages(t *testing.T) {
	for args, want := range map[string]string{
		"-t a:1 -t a:2 -t docker.io/library/a:1 --push -": "built a:1, pushed 1, pushed 2",
		`-o type=image,"name=a:1,a:2",push=true -`:        "built a:1, pushed 1, pushed 2",
		"-t a -o type=registry -":                         "built a, pushed latest",
		"-t a --push --progress quiet -":                  "",
		"-t a -o type=image -":                            "built a",
		"-t a -o type=docker -":                           "built a",
	} {
		if out, err := runAgainst(t, refuse, strings.Fields(args)...); out != want || err != nil {
			t.Errorf("%s: %q, %v, want %q", args, out, err, want)
		}
	}
}

func TestDaemonWithoutItsOwnBuildKit(t *testing.T) {
	if out, err := runAgainst(t, refuse, "-t", "a:1", "-"); out != "built a:1" || err != nil {
		t.Errorf("%q, %v", out, err)
	}

	_, err := runAgainst(t, refuse, "--ssh", "default", "--secret", "id=a", "-")
	if err == nil || !strings.Contains(err.Error(), "does not support --secret, --ssh: it runs with --buildkit") {
		t.Error(err)
	}
}

func TestBuilderThatDoesNotStart(t *testing.T) {
	_, err := runAgainst(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderBuilderError, "install runc")
		w.WriteHeader(http.StatusServiceUnavailable)
	}, "-")
	if err == nil || err.Error() != "install runc" {
		t.Error(err)
	}
}

func TestDockerignoreInUTF16(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, ".dockerignore"), []byte("\xff\xfek\x00e\x00y\x00"), 0o644); err != nil {
		t.Fatal(err)
	}

	in := inputs{opt: &buildkit.SolveOpt{FrontendAttrs: map[string]string{}}}
	if err := in.add(dir, "", nil); err != nil {
		t.Fatal(err)
	}

	f, err := in.opt.LocalMounts[contextName].Open(".dockerignore")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if text, err := io.ReadAll(f); string(text) != "key" {
		t.Errorf("%q, %v", text, err)
	}
}

// FuzzBuildContext checks that no named context replaces the build's own folders.
func FuzzBuildContext(f *testing.F) {
	for _, s := range []string{"context=.", "dockerfile=.", "a:latest=docker-image://b", "a=git@host:r.git", "=", "A=."} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, entry string) {
		in := inputs{opt: &buildkit.SolveOpt{FrontendAttrs: map[string]string{}}}
		if in.add("https://host/context.tar", "", []string{entry}) != nil {
			return
		}
		if names := slices.Collect(maps.Keys(in.opt.LocalMounts)); slices.Contains(names, contextName) || slices.Contains(names, dockerfileName) {
			t.Errorf("mounts: %v", names)
		}
	})
}
