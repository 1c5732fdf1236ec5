package notices

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// moduleWith returns the package a/b of a module whose files each hold their own name.
func moduleWith(t *testing.T, names ...string) []linkedPackage {
	t.Helper()
	files := fstest.MapFS{"a/b/license.go": {}}
	for _, name := range names {
		files[name] = &fstest.MapFile{Data: []byte(name)}
	}

	root := t.TempDir()
	if err := os.CopyFS(root, files); err != nil {
		t.Fatal(err)
	}
	return []linkedPackage{{module: "m@v1", root: root, dir: "a/b"}}
}

func TestCollectTakesTheFilesAboveALinkedPackage(t *testing.T) {
	got, err := collect(moduleWith(t, "License.md", "NOTICE", "README", "a/COPYING", "unused/LICENSE"))
	want := map[string]string{"m@v1/License.md": "License.md", "m@v1/NOTICE": "NOTICE", "m@v1/a/COPYING": "a/COPYING"}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestCollectRefusesAModuleWithoutALicence(t *testing.T) {
	_, err := collect(moduleWith(t, "NOTICE", "unused/LICENSE"))
	if err == nil || !strings.Contains(err.Error(), "m@v1 has no licence file") {
		t.Errorf("got %v", err)
	}
}

func TestRenderPrintsASharedTextOnce(t *testing.T) {
	out := string(render(map[string]string{"c": "shared", "b": "own", "a": "shared"}))
	got := strings.ReplaceAll(strings.TrimPrefix(out, preface), strings.Repeat("=", 80), "=")
	if want := "\n=\na\nc\n=\n\nshared\n\n=\nb\n=\n\nown\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestThirdPartyNeedsNeitherGoRootNorTheModuleCache(t *testing.T) {
	const listing = `[
		{"ImportPath": "os", "Dir": "/go/src/os", "Standard": true},
		{"ImportPath": "own/cmd", "Dir": "/own/cmd", "Module": {"Path": "own", "Main": true}},
		{"ImportPath": "m/v2", "Dir": "/cache/m/v2@v2", "Module": {"Path": "m/v2", "Version": "v2"}},
		{"ImportPath": "golang.org/x/sys/unix", "Dir": "/vendor/sys/unix", "Module": {"Path": "golang.org/x/sys", "Version": "v1"}}]`
	var listed []listedPackage
	if err := json.Unmarshal([]byte(listing), &listed); err != nil {
		t.Fatal(err)
	}

	want := []linkedPackage{
		{module: "m/v2@v2", root: "/cache/m/v2@v2", dir: "."},
		{module: "golang.org/x/sys@v1", root: "/vendor/sys", dir: "unix"},
		{module: "go", root: "/vendor/sys", dir: "."},
	}
	if got := thirdParty(listed); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
