package composefile

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

var (
	afar   = Site{Home: "host1"}
	onHome = Site{Home: "host1", Folder: "/srv/shop"}
)

// files are the contents of a project's folder, by path.
type files map[string]string

// write makes the folder of a project called shop.
func (f files) write(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "shop")
	for name, text := range f {
		save(t, filepath.Join(dir, name), text)
	}
	return dir
}

func save(t testing.TB, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
}

func translate(t testing.TB, o Options, site Site) (*Application, error) {
	t.Helper()
	p, err := Load(t.Context(), o)
	if err != nil {
		return nil, err
	}
	return p.Application(site)
}

func mustTranslate(t testing.TB, dir string, site Site) *Application {
	t.Helper()
	app, err := translate(t, Options{Dir: dir}, site)
	if err != nil {
		t.Fatal(err)
	}
	return app
}

// web returns a project with one service of that name, which has these keys in YAML's flow style.
func web(keys string) files {
	return files{"compose.yaml": "services:\n  web: {image: nginx, " + keys + "}\n"}
}

func serviceOf(t testing.TB, app *Application, name string) Service {
	t.Helper()
	i := slices.IndexFunc(app.Services, func(s Service) bool { return s.Spec.Name == "shop_"+name })
	if i < 0 {
		t.Fatalf("no service %s", name)
	}
	return app.Services[i]
}

func containerOf(t testing.TB, app *Application, name string) *swarm.ContainerSpec {
	t.Helper()
	return serviceOf(t, app, name).Spec.TaskTemplate.ContainerSpec
}

// at returns the JSON at a dotted path below a service's spec. C is its container, T its task, and Run its run options.
func at(s Service, path string) string {
	c := s.Spec.TaskTemplate.ContainerSpec
	var run json.RawMessage
	if label := c.Labels[api.LabelRunOptions]; label != "" {
		run = json.RawMessage(label)
	}

	v := json.RawMessage(marshal(map[string]any{"C": c, "T": s.Spec.TaskTemplate, "Run": run, "Spec": s.Spec, "Service": s}))
	for key := range strings.SplitSeq(path, ".") {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(v, &fields)
		v = fields[key]
	}
	if len(v) == 0 {
		return "null"
	}
	return string(v)
}

func wantText(t testing.TB, what string, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			t.Errorf("%s lacks %q:\n%v", what, part, got)
		}
	}
}

// listing returns an archive's entries as NAME MODE CONTENT.
func listing(t testing.TB, r io.Reader) (out []string) {
	t.Helper()
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		var data bytes.Buffer
		if err == nil {
			_, err = data.ReadFrom(archive)
		}
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, strings.TrimSpace(fmt.Sprintf("%s %o %s%s", h.Name, h.Mode, h.Linkname, &data)))
	}
}

func chmod(t *testing.T, path string, mode os.FileMode) {
	t.Helper()
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
}

func git(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "git", append([]string{"-C", dir, "-c", "user.name=a", "-c", "user.email=a@a"}, args...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// commitAll commits a folder's files with some date.
func commitAll(t *testing.T, dir string, date time.Time) {
	t.Helper()
	t.Setenv("GIT_COMMITTER_DATE", date.Format(time.RFC3339))
	git(t, dir, "init")
	git(t, dir, "add", ".")
	git(t, dir, "commit", "-m", "edit")
}

// shallowClone returns a checkout of a repository as CI makes one.
func shallowClone(t *testing.T, dir string) string {
	t.Helper()
	clone := filepath.Join(t.TempDir(), "shop")
	git(t, dir, "clone", "--depth=1", "--no-local", ".", clone)
	return clone
}
