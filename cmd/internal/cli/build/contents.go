package build

import (
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/cli/usercache"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/foldersync"
)

// contents has the checksums of files that were read, so that only changed files are read again. The user's cache keeps the checksums
// between commands. A command without that cache only takes longer, so failures to load or save it are ignored.
type contents map[contentKey]content

type contentKey struct {
	Dir         string
	Fingerprint foldersync.Fingerprint
}

const (
	// contentsVersion must rise with each change of the type content, since gob would leave new fields empty.
	contentsVersion = 1
	// Contents are saved once a command has had to read so many files or bytes. Small contexts are not worth a file and its syncs.
	filesWorthSaving = 500
	bytesWorthSaving = 8 << 20
	// contentsLifetime is how long a saved file stays. Without a limit, each of CI's checkouts would leave one for ever.
	contentsLifetime = 30 * 24 * time.Hour
)

func isWorthSaving(opened []*source) bool {
	var size int64
	for _, f := range opened {
		size += f.bytesRead
	}
	return len(opened) >= filesWorthSaving || size >= bytesWorthSaving
}

// contentsPath returns the cache's file for the builds that read these parts of these folders.
func contentsPath(folders []folderRead) (path string, ok bool) {
	name := digest.Canonical.Digester()
	fmt.Fprintln(name.Hash(), contentsVersion)
	for _, folder := range folders {
		dir, err := filepath.Abs(folder.dir)
		if err != nil {
			return "", false
		}
		fmt.Fprintf(name.Hash(), "%q %q %q\n", dir, folder.paths, folder.ignore)
	}

	cache, ok := usercache.Dir("contexts")
	return filepath.Join(cache, name.Digest().Encoded()), ok
}

func loadContents(folders []folderRead) contents {
	path, ok := contentsPath(folders)
	if !ok {
		return contents{}
	}
	file, err := os.Open(path)
	if err != nil {
		return contents{}
	}
	defer file.Close()

	known := contents{}
	if err := gob.NewDecoder(file).Decode(&known); err != nil {
		return contents{}
	}
	return known
}

// saveContents writes the checksums of sources that were read to the user's cache.
func saveContents(s sources) {
	path, ok := contentsPath(s.folders)
	if !ok {
		return
	}
	removeExpired(filepath.Dir(path))

	present := make(contents, len(s.files))
	for _, f := range s.files {
		if f.Permissions == f.Mode { // else it has changed since it was listed, and a folder could get its fingerprint back
			present[f.key()] = f.content
		}
	}
	_ = atomicfile.Stream(path, 0o600, func(w io.Writer) error { return gob.NewEncoder(w).Encode(present) })
}

func removeExpired(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > contentsLifetime {
			_ = os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}
