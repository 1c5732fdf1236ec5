package engine

import "testing"

// typedAt is a stream that notes what reaches it.
type typedAt struct {
	emptyStream
	got    string
	closed bool
}

func (s *typedAt) Write(p []byte) (int, error) { s.got += string(p); return len(p), nil }

func (s *typedAt) Close() error { s.closed = true; return nil }

// TestEscape: the keys leave once, also when they come apart, and go nowhere themselves.
func TestEscape(t *testing.T) {
	to, left := &typedAt{}, 0
	keys, err := escapeKeys("ctrl-a,d")
	if err != nil {
		t.Fatal(err)
	}

	s := escapable(to, true, keys, func() { left++ })
	for _, typed := range []string{"ls\x01", "x\x01", "d", "\x01d"} {
		if _, err := s.Write([]byte(typed)); err != nil {
			t.Fatal(err)
		}
	}

	if to.got != "ls\x01x" || !to.closed || left != 1 {
		t.Errorf("typed %q, closed %v, left %d times", to.got, to.closed, left)
	}
	if _, err := escapeKeys("ctrl-nope"); err == nil {
		t.Error("keys that are none")
	}
	if s := escapable(to, false, keys, func() {}); s != to {
		t.Errorf("without a terminal: %v", s)
	}
}

func TestScanEscape(t *testing.T) {
	keys := []byte{16, 17}
	for _, c := range []struct {
		typed, pass, held string
		detach            bool
	}{
		{"abc", "abc", "", false}, {"ab\x10", "ab", "\x10", false}, {"\x10\x11", "", "", true}, {"ab\x10\x11cd", "ab", "", true},
		{"\x10a", "\x10a", "", false}, {"\x10\x10", "\x10", "\x10", false}, {"", "", "", false},
	} {
		pass, held, detach := scanEscape(keys, []byte(c.typed))
		if string(pass) != c.pass || string(held) != c.held || detach != c.detach {
			t.Errorf("%q: %q %q %t", c.typed, pass, held, detach)
		}
	}
}
