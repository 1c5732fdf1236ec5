// Package wire defines the protocol between the daemon and a container's shim: the URI that describes the container's
// stdio, and the requests on the shim's socket.
//
// Each connection carries one request and one reply, both a line of JSON. After an attach, raw bytes follow in both
// directions.
package wire

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"

	"github.com/minictl/minictl/runtime/logs"
)

// Scheme is the scheme of Stdio.URI. If a task's stdout is such a URI, the shim handles the task's stdio itself.
const Scheme = "minictl"

// maxSocket is the longest socket path we use; the kernel's limit is 107.
const maxSocket = 100

// Stdio describes a container's standard streams to its shim.
type Stdio struct {
	// Socket is the path of the unix socket that the shim listens on.
	Socket string
	// Log describes where the output is stored and forwarded.
	Log logs.Config
	// TTY selects one raw output stream instead of docker's multiplexed stdout and stderr.
	TTY bool
	// Stdin opens the container's input. StdinOnce closes it when the first client's input ends.
	Stdin, StdinOnce bool
}

// URI encodes s for the stdout field of containerd's task request.
func (s Stdio) URI() string {
	q := url.Values{"socket": {s.Socket}}
	if s.Log.MaxSize > 0 {
		q.Set("max-size", strconv.FormatInt(s.Log.MaxSize, 10))
	}
	if s.Log.MaxFiles > 0 {
		q.Set("max-files", strconv.Itoa(s.Log.MaxFiles))
	}
	if s.Log.Buffer > 0 {
		q.Set("buffer", strconv.Itoa(s.Log.Buffer))
	}

	for name, values := range map[string]map[string]string{"attrs": s.Log.Attrs, "forward": s.Log.Forward} {
		if len(values) > 0 {
			b, _ := json.Marshal(values) // a map of strings cannot fail
			q.Set(name, string(b))
		}
	}

	for name, on := range map[string]bool{"compress": s.Log.Compress, "tty": s.TTY, "stdin": s.Stdin, "stdin-once": s.StdinOnce} {
		if on {
			q.Set(name, "1")
		}
	}

	u := url.URL{Scheme: Scheme, Path: s.Log.Dir, RawQuery: q.Encode()}
	return u.String()
}

// ParseURI is the reverse of URI. ok is false when the URI is not of our scheme.
func ParseURI(uri string) (s Stdio, ok bool, err error) {
	u, err := url.Parse(uri)
	if err != nil || u.Scheme != Scheme {
		return Stdio{}, false, nil //nolint:nilerr // other URIs are left to containerd
	}

	q := u.Query()
	s = Stdio{
		Socket:    q.Get("socket"),
		Log:       logs.Config{Dir: u.Path, Compress: q.Has("compress")},
		TTY:       q.Has("tty"),
		Stdin:     q.Has("stdin"),
		StdinOnce: q.Has("stdin-once"),
	}
	if !filepath.IsAbs(s.Socket) || len(s.Socket) > maxSocket {
		return Stdio{}, true, fmt.Errorf("stdio socket %q: need an absolute path of at most %d characters", s.Socket, maxSocket)
	}

	if s.Log.Dir != "" && !filepath.IsAbs(s.Log.Dir) {
		return Stdio{}, true, fmt.Errorf("log directory %q: not absolute", s.Log.Dir)
	}

	if v := q.Get("max-size"); v != "" {
		if s.Log.MaxSize, err = strconv.ParseInt(v, 10, 64); err != nil || s.Log.MaxSize < 0 {
			return Stdio{}, true, fmt.Errorf("max-size %q: not a size in bytes", v)
		}
	}

	if v := q.Get("max-files"); v != "" {
		if s.Log.MaxFiles, err = strconv.Atoi(v); err != nil || s.Log.MaxFiles < 0 {
			return Stdio{}, true, fmt.Errorf("max-files %q: not a number", v)
		}
	}

	if v := q.Get("buffer"); v != "" {
		if s.Log.Buffer, err = strconv.Atoi(v); err != nil || s.Log.Buffer < 0 {
			return Stdio{}, true, fmt.Errorf("buffer %q: not a size in bytes", v)
		}
	}

	for name, into := range map[string]*map[string]string{"attrs": &s.Log.Attrs, "forward": &s.Log.Forward} {
		if v := q.Get(name); v != "" {
			if err := json.Unmarshal([]byte(v), into); err != nil {
				return Stdio{}, true, fmt.Errorf("%s %q: %w", name, v, err)
			}
		}
	}
	return s, true, nil
}
