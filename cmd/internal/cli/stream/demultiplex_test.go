package stream

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"testing"

	"github.com/moby/moby/api/pkg/stdcopy"
)

func frames(stream stdcopy.StdType, lines ...string) (all []byte) {
	for _, line := range lines {
		all = append(all, byte(stream), 0, 0, 0)
		all = append(binary.BigEndian.AppendUint32(all, uint32(len(line))), line...)
	}
	return all
}

// recorder notes each write or read in events. A read finds nothing.
type recorder struct {
	name   string
	events *[]string
}

func (r recorder) Write(b []byte) (int, error) {
	*r.events = append(*r.events, r.name+" "+string(b))
	return len(b), nil
}

func (r recorder) Read([]byte) (int, error) {
	*r.events = append(*r.events, r.name)
	return 0, io.EOF
}

func TestDemultiplexJoinsWritesAndHoldsNothingBack(t *testing.T) {
	var events []string
	arrived := slices.Concat(frames(stdcopy.Stdout, "a", "b"), frames(stdcopy.Stderr, "c"), frames(stdcopy.Stdout, "d", "e"))
	from := io.MultiReader(bytes.NewReader(arrived), recorder{"wait", &events}, bytes.NewReader(frames(stdcopy.Stderr, "f")))

	err := Demultiplex(recorder{"out", &events}, recorder{"errs", &events}, from)
	if want := []string{"out ab", "errs c", "out de", "wait", "errs f"}; err != nil || !slices.Equal(events, want) {
		t.Errorf("got %q, %v; want %q", events, err, want)
	}
}
