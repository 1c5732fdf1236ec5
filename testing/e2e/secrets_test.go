package e2e

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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

		read := 0
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			b, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrNotExist) { // a temporary file has been renamed
				return nil
			}
			for _, form := range []string{text, base64.StdEncoding.EncodeToString([]byte(text))} {
				if bytes.Contains(b, []byte(form)) {
					t.Errorf("%s shows the secret", path)
				}
			}
			read += len(b)
			return err
		})
		if err != nil || read == 0 {
			t.Errorf("%s: read %d bytes: %v", h.Name(), read, err)
		}
	}
}
