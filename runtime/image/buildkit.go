package image

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

// BuildKit holds the connection settings of a BuildKit daemon. Certificates and keys are paths of PEM files.
type BuildKit struct {
	Addr       string // unix:///path or tcp://host:port; empty for the built-in one
	CA         string // verifies the server; empty disables TLS
	Cert, Key  string // optional client certificate
	ServerName string // expected in the server's certificate; defaults to the host of Addr
}

// Check validates the settings.
func (b BuildKit) Check() error {
	tls := b.CA + b.Cert + b.Key + b.ServerName
	switch {
	case b.Addr != "" && !strings.HasPrefix(b.Addr, "unix:///") && !strings.HasPrefix(b.Addr, "tcp://"):
		return fmt.Errorf("--buildkit %q: want unix:///path or tcp://host:port", b.Addr)
	case tls != "" && !strings.HasPrefix(b.Addr, "tcp://"):
		return errors.New("--buildkit-tlscacert and the other TLS flags go with --buildkit tcp://host:port")
	case tls != "" && b.CA == "":
		return errors.New("--buildkit-tlscert, --buildkit-tlskey and --buildkit-tlsservername go with --buildkit-tlscacert")
	case (b.Cert == "") != (b.Key == ""):
		return errors.New("--buildkit-tlscert and --buildkit-tlskey go together")
	}

	for _, file := range []string{b.CA, b.Cert, b.Key} {
		if file == "" {
			continue
		}
		if _, err := os.Stat(file); err != nil {
			return fmt.Errorf("certificate for BuildKit: %w", err)
		}
	}
	return nil
}
