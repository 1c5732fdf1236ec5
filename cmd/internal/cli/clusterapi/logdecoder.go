package clusterapi

import (
	"bytes"
	"encoding/base64"
	"encoding/json"

	"github.com/minictl/minictl/cmd/internal/api"
)

// logDecoder decodes api.LogLines. encoding/json would take most of the time of printing a long log, so it gets only the part
// that says whose line it is, and that once.
type logDecoder map[string]api.LogLine // by the JSON before the time

// maxOrigins bounds a logDecoder's memory.
const maxOrigins = 10_000

func (d logDecoder) decode(text []byte) (line api.LogLine, err error) {
	if line, ok := d.decodeOutput(text); ok {
		return line, nil
	}
	err = json.Unmarshal(text, &line)
	return line, err
}

// decodeOutput decodes a line of a replica's output, in the form in which the daemon writes it.
func (d logDecoder) decodeOutput(text []byte) (line api.LogLine, ok bool) {
	origin, rest, hasTime := bytes.Cut(text, []byte(`,"Time":"`))
	stamp, rest, hasText := bytes.Cut(rest, []byte(`","Text":"`))
	encoded, hasEnd := bytes.CutSuffix(rest, []byte("\"}\n"))
	isPlainTime := len(bytes.Trim(stamp, "0123456789-:.TZ")) == 0
	if !hasTime || !hasText || !hasEnd || !isPlainTime {
		return line, false
	}

	line, isKnown := d[string(origin)]
	if !isKnown {
		if len(d) >= maxOrigins || json.Unmarshal([]byte(string(origin)+`,"Time":""}`), &line) != nil {
			return line, false
		}
		d[string(origin)] = line
	}

	var err error
	line.Time = string(stamp)
	line.Text, err = base64.StdEncoding.AppendDecode(nil, encoded)
	return line, err == nil
}
