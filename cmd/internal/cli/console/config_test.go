package console

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	dockerconfig "github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/types"
)

// at is a console whose configuration directory holds this file.
func at(t *testing.T, config string) (c *Console, file string, said *bytes.Buffer) {
	t.Helper()
	t.Setenv("PATH", t.TempDir()) // no helper is installed
	dir, said := t.TempDir(), new(bytes.Buffer)
	file = filepath.Join(dir, "config.json")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	c = New(io.NopCloser(strings.NewReader("")), io.Discard, said)
	dockerconfig.SetDir(dir)
	return c, file, said
}

// joe is joe:secret, as docker login keeps it.
const joe = `{"auth": "am9lOnNlY3JldA=="}`

func TestCredentials(t *testing.T) {
	const warning = "WARNING: docker-credential-osxkeychain is not installed, which "
	for name, c := range map[string]struct{ config, user, said string }{
		"another machine's helper":          {`{"auths": {}, "credsStore": "osxkeychain"}`, "", warning},
		"another machine's, with its own":   {`{"auths": {"reg:5000": ` + joe + `}, "credsStore": "osxkeychain"}`, "joe", warning},
		"one registry's helper":             {`{"auths": {"reg:5000": ` + joe + `}, "credHelpers": {"reg:5000": "osxkeychain", "gcr.io": "gcloud"}}`, "joe", warning},
		"another registry's helper":         {`{"auths": {"reg:5000": ` + joe + `}, "credHelpers": {"gcr.io": "gcloud"}}`, "joe", ""},
		"under a URL":                       {`{"auths": {"https://reg:5000/v1/": ` + joe + `}}`, "joe", ""},
		"saved on Windows":                  {"\ufeff{\r\n\"auths\": {\"reg:5000\": " + joe + "}}\r\n", "joe", ""},
		"a mistake":                         {"{\n\"auths\": {},\n}", "", "config.json: invalid JSON: line 3: invalid character '}'"},
		"another spelling of the same word": {`{"AUTHS": {"reg:5000": ` + joe + `}}`, "joe", ""},
	} {
		c1, _, said := at(t, c.config)
		for range 2 {
			if a, err := c1.Credentials("reg:5000"); err != nil || a.Username != c.user {
				t.Errorf("%s: %+v, %v", name, a, err)
			}
		}
		if a := c1.AllCredentials(); c.user != "" && len(a) != 1 {
			t.Errorf("%s: all: %v", name, a)
		}
		got := said.String()
		if c.said == "" && strings.Contains(got, "reg:5000") || strings.Count(got, c.said) != 1 && c.said != "" {
			t.Errorf("%s: said %q, want once %q", name, got, c.said)
		}
	}
}

// TestStore logs in without the helper that the file names, and leaves alone a file that it cannot read.
func TestStore(t *testing.T) {
	c, file, _ := at(t, `{"credsStore": "osxkeychain"}`)
	s, err := c.Store("reg:5000")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Store(types.AuthConfig{Username: "joe", Password: "secret", ServerAddress: "reg:5000"}); err != nil {
		t.Fatal(err)
	}
	kept, err := os.ReadFile(file)
	if text := string(kept); err != nil || !strings.Contains(text, "am9lOnNlY3JldA==") || !strings.Contains(text, "osxkeychain") {
		t.Errorf("kept: %s, %v", text, err)
	}

	const broken = `{"auths": {"reg:5000": ` + joe + `},}`
	c, file, _ = at(t, broken)
	if _, err := c.Store("reg:5000"); err == nil || !strings.Contains(err.Error(), "fix it first") {
		t.Errorf("a broken file: %v", err)
	}
	if kept, err := os.ReadFile(file); err != nil || string(kept) != broken {
		t.Errorf("a broken file became %s, %v", kept, err)
	}
}
