package dial

import (
	"os"
	"path/filepath"
	"testing"
)

// One PEM file may hold both the certificate and its key.
func TestTLSFilesCombined(t *testing.T) {
	const text = "certificate and key\n"
	file := filepath.Join(t.TempDir(), "client.pem")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	data, err := TLSFiles("", file, file)
	if err != nil {
		t.Fatal(err)
	}
	if data.CA != nil || string(data.Cert) != text || string(data.Key) != text {
		t.Errorf("CA %q, certificate %q, key %q", data.CA, data.Cert, data.Key)
	}
}
