package logs

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// outside is a program that takes lines, or not.
type outside struct {
	got    []string
	err    error
	closed bool
}

func (o *outside) Send(_ time.Time, fromStderr, partial bool, line []byte) error {
	if o.err == nil {
		o.got = append(o.got, fmt.Sprintf("%t %t %q", fromStderr, partial, line))
	}
	return o.err
}

func (o *outside) Close() error { o.closed = true; return nil }

// A forwarded log is also kept locally, with a notice when the sink fails.
func TestForwarder(t *testing.T) {
	dir, to, now := t.TempDir(), &outside{}, time.Now()
	w, err := NewForwarder(dir, Limits{}, nil, to)
	if err != nil {
		t.Fatal(err)
	}

	w.Write(Stdout, []byte("one\ntwo\n"), now)
	to.err = errors.New("no server")
	w.Write(Stderr, []byte("three\nfour\n"), now)
	to.err = nil
	w.Write(Stderr, []byte("five"), now)
	if err := w.Close(); err != nil || !to.closed {
		t.Errorf("closed: %t, %v", to.closed, err)
	}

	if got := strings.Join(to.got, ", "); got != `false false "one\n", false false "two\n", true true "five"` {
		t.Errorf("outside: %s", got)
	}

	var kept string
	for e, err := range Read(t.Context(), dir, Options{Tail: -1}) {
		if err != nil {
			t.Fatal(err)
		}
		kept += string(e.Line)
	}

	if want := "one\ntwo\nminictl: from here on the log is kept on this host only: no server\nthree\nfour\nfive"; kept != want {
		t.Errorf("here: %q, want %q", kept, want)
	}

	alone := &outside{}
	if w, err = NewForwarder("", Limits{}, nil, alone); err != nil {
		t.Fatal(err)
	}
	w.Write(Stdout, []byte("one\n"), now)
	if err := w.Close(); err != nil || len(alone.got) != 1 {
		t.Errorf("nothing kept: %q, %v", alone.got, err)
	}
	if _, err := os.Stat("json.log"); err == nil {
		t.Error("a log was written to the working directory")
	}
}
