package discovery

import (
	"os"
	"sync"
	"time"

	"github.com/minictl/minictl/dnsd"
)

// hostFiles caches the files that say how the host resolves names. A file is read again when it has changed.
type hostFiles struct {
	mu    sync.Mutex
	files map[string]hostFile // by path
}

type hostFile struct {
	content  []byte
	modified time.Time
}

// addTo returns a container's settings with the content of the host's files.
func (h *hostFiles) addTo(set dnsd.ResolvOptions) dnsd.ResolvOptions {
	h.mu.Lock()
	defer h.mu.Unlock()

	set.Host, set.Resolved = h.read(hostResolvConf), h.read(dnsd.ResolvedPath)
	return set
}

// read returns a file's content, or nil if it does not exist. h.mu must be held.
func (h *hostFiles) read(path string) []byte {
	fi, err := os.Stat(path)
	if err != nil {
		return nil
	}

	f := h.files[path]
	if fi.ModTime().Equal(f.modified) {
		return f.content
	}

	content, err := os.ReadFile(path)
	if err != nil {
		return f.content
	}

	if h.files == nil {
		h.files = map[string]hostFile{}
	}
	h.files[path] = hostFile{content, fi.ModTime()}
	return content
}
