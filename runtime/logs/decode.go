package logs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// record is the JSON form of an Entry.
type record struct {
	Log    string            `json:"log"`
	Stream string            `json:"stream"`
	Attrs  map[string]string `json:"attrs,omitempty"`
	Time   time.Time         `json:"time"`
}

var errNotEntry = errors.New("not a log entry")

// decode reads one JSON line without its newline.
func decode(b []byte) (Entry, error) {
	var r record
	if err := json.Unmarshal(b, &r); err != nil {
		return Entry{}, fmt.Errorf("%w: %w", errNotEntry, err)
	}
	if r.Stream == "" {
		return Entry{}, fmt.Errorf("%w: no stream", errNotEntry)
	}
	return Entry{Time: r.Time, Stream: r.Stream, Line: []byte(r.Log), Attrs: r.Attrs}, nil
}

// cutTime cuts the time off a JSON line that has it last.
func cutTime(line []byte) (before, stamp []byte, ok bool) {
	line, hasEnd := bytes.CutSuffix(line, []byte(`"}`))
	start := bytes.LastIndexByte(line, '"') + 1
	before, hasKey := bytes.CutSuffix(line[:start], []byte(`,"time":"`))
	return before, line[start:], hasEnd && hasKey
}

// timeReader reads the times of lines without decoding their text.
type timeReader struct {
	ending []byte // of the previous line, from its time on. The lines of a burst have the same
	at     time.Time
}

// timeOf returns the time that decode would. It may also return one for a line that is no entry.
func (r *timeReader) timeOf(line []byte) (at time.Time, ok bool) {
	if len(r.ending) > 0 && bytes.HasSuffix(line, r.ending) {
		return r.at, true
	}

	before, stamp, ok := cutTime(line)
	if !ok || at.UnmarshalText(stamp) != nil {
		e, err := decode(line)
		return e.Time, err == nil
	}
	r.ending, r.at = append(r.ending[:0], line[len(before):]...), at
	return at, true
}
