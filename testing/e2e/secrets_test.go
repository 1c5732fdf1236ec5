package e2e

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestSecretsAtRest checks that no cluster file on any host holds a secret in the clear, and that only root can read
// the key.
func TestSecretsAtRest(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	const text = "correct horse battery staple"
	if err := os.WriteFile(h2.Path("/run/pw"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	h2.MustMinictl("secret", "create", "pw", "/run/pw")
	wantMatch(t, "secret ls", h1.MustMinictl("secret", "ls"), `\bpw\b`)

	for _, h := range []*lab.Host{h1, h2} {
		dir := h.Path("/var/lib/minictl/cluster")
		if st, err := os.Stat(filepath.Join(dir, "sealing.json")); err != nil || st.Mode().Perm() != 0o600 {
			t.Errorf("%s: the key: %v, %v", h.Name(), st, err)
		}
		wantNotStored(t, h, text, base64.StdEncoding.EncodeToString([]byte(text)))
	}
}

// clusterFilesWith returns the files of a host's cluster state that have any of some texts. grep would fail at a temporary file that is
// renamed meanwhile.
func clusterFilesWith(t *testing.T, h *lab.Host, texts ...string) (paths []string) {
	t.Helper()
	read := 0
	err := filepath.WalkDir(h.Path(lab.DataRoot+"/cluster"), func(path string, d fs.DirEntry, err error) error {
		var data []byte
		if err == nil && d.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if slices.ContainsFunc(texts, func(text string) bool { return bytes.Contains(data, []byte(text)) }) {
			paths = append(paths, path)
		}
		read += len(data)
		return err
	})
	if err != nil || read == 0 {
		t.Fatalf("%s: read %d bytes of the cluster's state: %v", h.Name(), read, err)
	}
	return paths
}

func wantNotStored(t *testing.T, h *lab.Host, texts ...string) {
	t.Helper()
	if paths := clusterFilesWith(t, h, texts...); len(paths) > 0 {
		t.Errorf("%s has one of %q in %v", h.Name(), texts, paths)
	}
}
