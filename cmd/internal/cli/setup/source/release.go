package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/minictl/minictl/runtime/textfile"
)

const (
	sumsFile = "SHA256SUMS"
	maxFile  = 512 << 20 // ten times a release's largest
)

// Release returns the release in a folder, or at an http or https URL.
func Release(ctx context.Context, from string) (*Source, error) {
	sums, err := load(ctx, from, sumsFile)
	if err != nil {
		return nil, fmt.Errorf("%w: --from takes the folder that `make release` writes, or its URL", err)
	}

	s, err := parseSums(sums)
	if err != nil {
		return nil, fmt.Errorf("%s of %s: %w", sumsFile, from, err)
	}

	s.Name = from
	s.read = func(ctx context.Context, f File) ([]byte, error) {
		content, err := load(ctx, from, f.name)
		if err == nil && Sum(content) != f.sum {
			return nil, fmt.Errorf("%s of %s does not match its checksum in %s: get the release again", f.name, from, sumsFile)
		}
		return content, err
	}
	return s, nil
}

// parseSums finds the version and the files for Linux in the output of sha256sum.
func parseSums(sums []byte) (*Source, error) {
	text, err := textfile.Decode(sums)
	if err != nil {
		return nil, err
	}

	s := new(Source)
	entry := regexp.MustCompile(`(?m)^([0-9a-fA-F]{64}) [ *](?:\./)?(minictl_([0-9][0-9A-Za-z.+-]*)_linux_([a-z0-9]+)\.(tar\.gz|deb|rpm))$`)
	for _, m := range entry.FindAllStringSubmatch(string(text), -1) {
		if s.Version != "" && s.Version != m[3] {
			return nil, fmt.Errorf("it lists two versions, %s and %s: keep one release in a folder", s.Version, m[3])
		}

		s.Version = m[3]
		s.Files = append(s.Files, File{Arch: m[4], Format: m[5], name: m[2], sum: strings.ToLower(m[1])})
	}

	if len(s.Files) == 0 {
		return nil, errors.New("it lists no file of minictl for Linux")
	}
	return s, nil
}

func load(ctx context.Context, from, name string) ([]byte, error) {
	if !strings.Contains(from, "://") {
		return os.ReadFile(filepath.Join(from, name))
	}

	address, err := url.JoinPath(from, name)
	if err != nil {
		return nil, err
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil && ctx.Err() == nil {
		return nil, errors.New(err.Error()) // a failure to dial would be taken for the daemon's
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %s: %s", req.URL.Redacted(), resp.Status)
	}

	content, err := io.ReadAll(io.LimitReader(resp.Body, maxFile))
	if err != nil {
		return nil, fmt.Errorf("get %s: %w", req.URL.Redacted(), err)
	}
	return content, nil
}
