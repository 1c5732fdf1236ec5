package engine

import (
	"bytes"
	"slices"
	"sync"

	"github.com/moby/term"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// defaultEscape are docker's default detach keys.
const defaultEscape = "ctrl-p,ctrl-q"

// escapeKeys parses a client's detach keys.
func escapeKeys(keys string) ([]byte, error) {
	if keys == "" {
		keys = defaultEscape
	}
	escape, err := term.ToBytes(keys)
	if err != nil {
		return nil, apierror.Invalid("Invalid detach keys (%s) provided", keys)
	}
	return escape, nil
}

// escapable lets a client on a terminal detach by typing keys: the stream closes, left is called, and the process goes on.
func escapable(s api.Stream, tty bool, keys []byte, left func()) api.Stream {
	if !tty {
		return s
	}
	return &escapeStream{Stream: s, keys: keys, left: sync.OnceFunc(left)}
}

// escapeStream scans the input for the detach keys. It holds back input that may be their beginning.
type escapeStream struct {
	api.Stream
	keys []byte
	held []byte
	left func()
}

// Write passes input on, or closes the stream at the detach keys.
func (s *escapeStream) Write(p []byte) (int, error) {
	pass, held, detach := scanEscape(s.keys, slices.Concat(s.held, p))
	s.held = held
	if len(pass) > 0 {
		if _, err := s.Stream.Write(pass); err != nil {
			return 0, err
		}
	}
	if detach {
		s.left()
		return len(p), s.Stream.Close()
	}
	return len(p), nil
}

// scanEscape splits input into what to pass on and what may begin the keys, and reports whether the keys were typed.
func scanEscape(keys, typed []byte) (pass, held []byte, detach bool) {
	if i := bytes.Index(typed, keys); i >= 0 {
		return typed[:i], nil, true
	}
	for n := min(len(keys)-1, len(typed)); n > 0; n-- {
		if bytes.HasSuffix(typed, keys[:n]) {
			return typed[:len(typed)-n], typed[len(typed)-n:], false
		}
	}
	return typed, nil, false
}
