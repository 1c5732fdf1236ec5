package daily

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
)

// filesPerDir is how many files WriteTree puts into one directory.
const filesPerDir = 100

// Path returns the absolute form of a path in the session's directory.
func (s *Session) Path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(s.Dir, name)
}

// WriteFile writes a file, and creates its directory.
func (s *Session) WriteFile(name, content string) {
	s.Check(os.MkdirAll(filepath.Dir(s.Path(name)), 0o755))
	s.Check(os.WriteFile(s.Path(name), []byte(content), 0o644))
}

// Data returns n bytes from the seed. Like a program's files, they compress to about half.
func (s *Session) Data(n int) []byte {
	data := make([]byte, n)
	_, _ = s.Rand.Read(data) // never fails
	for i := range data {
		data[i] = 'a' + data[i]%16
	}
	return data
}

// WriteTree writes files of half to one and a half times meanSize below dir, and returns their absolute paths. It flushes the
// disk, so that no timed command pays for that.
func (s *Session) WriteTree(dir string, files, meanSize int) (paths []string) {
	sizes := rand.New(s.Rand)
	for i := range files {
		path := filepath.Join(s.Path(dir), fmt.Sprintf("dir%d/file%d", i/filesPerDir, i))
		if i%filesPerDir == 0 {
			s.Check(os.MkdirAll(filepath.Dir(path), 0o755))
		}

		s.Check(os.WriteFile(path, s.Data(meanSize/2+sizes.IntN(meanSize+1)), 0o644))
		paths = append(paths, path)
	}

	syscall.Sync()
	return paths
}
