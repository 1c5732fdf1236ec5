package logs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"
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
	if e, ok := decodePlain(b); ok {
		return e, nil
	}
	return decodeJSON(b)
}

func decodeJSON(b []byte) (Entry, error) {
	var r record
	if err := json.Unmarshal(b, &r); err != nil {
		return Entry{}, fmt.Errorf("%w: %w", errNotEntry, err)
	}
	if r.Stream == "" {
		return Entry{}, fmt.Errorf("%w: no stream", errNotEntry)
	}
	return Entry{Time: r.Time, Stream: r.Stream, Line: []byte(r.Log), Attrs: r.Attrs}, nil
}

// decodePlain reads what appendEntry writes for an entry without attributes, several times as fast as encoding/json.
func decodePlain(b []byte) (e Entry, ok bool) {
	b, stamp, ok := cutTime(b)
	if !ok || e.Time.UnmarshalText(stamp) != nil {
		return e, false
	}

	e.Stream = Stdout
	text, ok := bytes.CutSuffix(b, []byte(`","stream":"stdout"`))
	if !ok {
		e.Stream = Stderr
		text, ok = bytes.CutSuffix(b, []byte(`","stream":"stderr"`))
	}
	text, hasStart := bytes.CutPrefix(text, []byte(`{"log":"`))
	if !ok || !hasStart || !utf8.Valid(text) {
		return e, false
	}

	e.Line, ok = unescape(text)
	return e, ok
}

// unescape undoes the escapes that appendString writes. It returns false for other text.
func unescape(text []byte) (line []byte, ok bool) {
	const letters, meanings = `nrt"\`, "\n\r\t\"\\"

	line = make([]byte, 0, len(text))
	for {
		plain := 0
		for plain < len(text) && text[plain] >= ' ' && text[plain] != '"' && text[plain] != '\\' {
			plain++
		}
		line, text = append(line, text[:plain]...), text[plain:]
		if len(text) < 2 || text[0] != '\\' {
			return line, len(text) == 0
		}

		if i := bytes.IndexByte([]byte(letters), text[1]); i >= 0 {
			line, text = append(line, meanings[i]), text[2:]
			continue
		}

		const size = len(`\u0000`)
		if text[1] != 'u' || len(text) < size {
			return nil, false
		}
		code, err := strconv.ParseUint(string(text[2:size]), 16, 16)
		if err != nil || utf16.IsSurrogate(rune(code)) {
			return nil, false
		}
		line, text = utf8.AppendRune(line, rune(code)), text[size:]
	}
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
		e, err := decodeJSON(line)
		return e.Time, err == nil
	}
	r.ending, r.at = append(r.ending[:0], line[len(before):]...), at
	return at, true
}
