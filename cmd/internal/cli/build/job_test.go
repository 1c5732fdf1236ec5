package build

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var readCases = []struct{ dockerfile, target, want string }{
	{"FROM a\nCOPY x ./y/ /\nADD /z*.tar /", "", `map["":["x" "y" "z*.tar"] "a":["."]]`},
	{"FROM scratch\nCOPY ../x /", "", `map["":["x"]]`},
	{"FROM scratch\nCOPY $DIR /", "", `map["":["."]]`},
	{"FROM scratch\nCOPY <<E /x\ntext\nE", "", `map[]`},
	{"ARG V=1\nARG W=b\nARG I=${W}:${V}\nFROM $I", "", `map["b:7":["."]]`},
	{"FROM a AS one\nCOPY x /\nFROM b\nCOPY y /", "ONE", `map["":["x"] "AS one":[] "a":["."]]`},
	{"FROM a\nCOPY x /\nFROM b\nCOPY --from=0 y /\nCOPY --from=c z /", "", `map["":["x"] "a":["."] "b":["."] "c":["z"]]`},
	{"FROM scratch\nRUN --mount=source=x,target=/x --mount=type=cache,target=/c --mount=type=secret,id=s y", "", `map["":["x"]]`},
	{"FROM scratch\nRUN --mount=type=bind,target=/x y", "", `map["":["."]]`},
	{"# syntax=docker/dockerfile:1\nFROM scratch\nADD --checksum=sha256:1 https://a.example/x /", "", `map[]`},
	{"# syntax=another\nFROM a", "", "opaque"},
	{"FROM a\nADD https://a.example/x /", "", "opaque"},
	{"FROM a\nADD \"https://a.example/x\" /", "", "opaque"},
	{"FROM a\nADD $URL /", "", "opaque"},
	{"FROM a-$TARGETARCH", "", "opaque"},
	{"FROM a AS b\nONBUILD COPY x /\nFROM b", "", "opaque"},
	{"FROM a", "none", "opaque"},
	{"ARG A", "", "opaque"},
}

func TestReads(t *testing.T) {
	for _, c := range readCases {
		read, err := readsOf([]byte(c.dockerfile), c.target, map[string]string{"V": "7"})
		got := fmt.Sprintf("%q", read)
		if err != nil {
			got = "opaque"
		}
		if got != c.want {
			t.Errorf("%s\nreads %s (%v), want %s", c.dockerfile, got, err, c.want)
		}
	}
}

func FuzzReads(f *testing.F) {
	for _, c := range readCases {
		f.Add(c.dockerfile, c.target)
	}
	f.Fuzz(func(t *testing.T, dockerfile, target string) {
		read, _ := readsOf([]byte(dockerfile), target, nil)
		for _, path := range read[""] {
			if path == "" || path[0] == '/' || slices.Contains(strings.Split(path, "/"), "..") {
				t.Errorf("%q is not in the context", path)
			}
		}
	})
}

func folderOf(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestInputs(t *testing.T) {
	inputs := func(name, text string, args ...string) Inputs {
		files := map[string]string{
			"Dockerfile": "FROM base\nCOPY src /src\nCOPY --from=docs a /", ".dockerignore": "**/*.log", "src/a": "1", "docs/a": "1",
		}
		files[name] = text

		dir := folderOf(t, files)
		j, err := NewJob(append(args, "--build-context", "docs="+filepath.Join(dir, "docs"), dir), "")
		if err != nil {
			t.Fatal(err)
		}
		return j.Inputs(t.Context())
	}

	was := inputs("README", "")
	if was.Digest == "" || !maps.Equal(was.Images, map[string]string{"base": "base"}) {
		t.Fatalf("the inputs are %v", was)
	}
	for name, matters := range map[string]bool{
		"src/a": true, "src/new": true, "docs/a": true, "docs/b": false, "src/a.log": false, "data/db": false, "README": false,
	} {
		if now := inputs(name, "2"); now.Digest == "" || (now.Digest != was.Digest) != matters {
			t.Errorf("after a change of %s, the digest is %q, and was %s", name, now.Digest, was.Digest)
		}
	}
	for flag, matters := range map[string]bool{
		"--build-arg=A=1": true, "--label=a=1": true, "--build-context=base=docker-image://b": true, "--tag=a": false, "--cache-from=a": false,
	} {
		if now := inputs("README", "", flag); now.Digest == "" || (now.Digest != was.Digest) != matters {
			t.Errorf("with %s, the digest is %q, and was %s", flag, now.Digest, was.Digest)
		}
	}
	for _, flag := range []string{"--no-cache", "--no-cache-filter=a", "--build-context=base=https://a.example/x.git", "--file=none"} {
		if now := inputs("README", "", flag); now.Digest != "" {
			t.Errorf("with %s, the builder could be skipped", flag)
		}
	}
	if inputs("Dockerfile.dockerignore", "src/a").Digest == was.Digest {
		t.Error("the Dockerfile's own patterns are ignored")
	}
}

// A deploy must build a base first, also if only the builder knows the other inputs.
func TestBasesOfAnOpaqueBuild(t *testing.T) {
	for _, dockerfile := range []string{
		"FROM base\nADD https://a.example/x /", "FROM base\nONBUILD COPY x /", "# syntax=another\nFROM base",
		"ARG A=$TARGETARCH\nFROM base", "FROM base AS for-amd64\nFROM for-$TARGETARCH",
	} {
		j, err := NewJob([]string{folderOf(t, map[string]string{"Dockerfile": dockerfile})}, "")
		if err != nil {
			t.Fatal(err)
		}
		if in := j.Inputs(t.Context()); in.Digest != "" || in.Images["base"] != "base" {
			t.Errorf("%s\nhas the inputs %v", dockerfile, in)
		}
	}
}

func TestCapabilitiesAreAnInput(t *testing.T) {
	s := sources{files: []*source{{}}}
	was := s.digest(localView)
	if s.files[0].Capabilities = []byte{1}; s.digest(localView) == was {
		t.Error("the digest has not changed")
	}
}

func TestKnownFilesAreNotReadAgain(t *testing.T) {
	dir := folderOf(t, map[string]string{"Dockerfile": "FROM scratch\nCOPY a b /", "a": "1", "b": "2"})
	s, err := newOptions().sources(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	known := contents{}
	if _, err := s.read(t.Context(), known); err != nil {
		t.Fatal(err)
	}
	was := s.digest(localView)

	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := s.read(t.Context(), known); err != nil || s.digest(localView) != was {
		t.Errorf("files with the same fingerprints were read again: %v", err)
	}
	s.files[1].Fingerprint++
	if _, err := s.read(t.Context(), known); err == nil {
		t.Error("a file with another fingerprint was not read")
	}
}
