package gossip

import (
	"bytes"
	"log"
	"log/slog"
	"strings"
	"time"
)

// warnEvery is the minimum interval between two warnings for the same memberlist error; repeats are logged as debug.
// memberlist logs an error for every packet that a firewall refuses or that a non-member sends.
const warnEvery = time.Hour

// newLogger turns memberlist's lines ("[WARN] memberlist: text") into records of to.
func newLogger(to *slog.Logger) *log.Logger {
	return log.New(&lineWriter{log: to, warned: map[string]warning{}}, "", log.Lshortfile)
}

type lineWriter struct {
	log    *slog.Logger
	warned map[string]warning // by the place in memberlist's source, since the texts vary without limit
}

// warning records when a line of memberlist's source last caused a warning.
type warning struct {
	at      time.Time
	repeats int // since then
}

// Write logs one line. It needs no lock, because log.Logger serializes its calls.
func (w *lineWriter) Write(p []byte) (int, error) {
	place, line, _ := bytes.Cut(p, []byte(": "))
	level, text := splitLine(line)
	if strings.Contains(text, `unacceptable label ""`) { // the peer closed the stream without sending a byte
		level = slog.LevelDebug
	}

	switch last, seen := w.warned[string(place)]; {
	case level == slog.LevelDebug:
		w.log.Debug(text)
	case seen && time.Since(last.at) < warnEvery:
		w.warned[string(place)] = warning{last.at, last.repeats + 1}
		w.log.Debug(text)
	default:
		w.warned[string(place)] = warning{at: time.Now()}
		w.log.Warn(text, "repeats", last.repeats)
	}
	return len(p), nil
}

// splitLine returns the level and text of a line. Levels are lowered, errors to warnings and the rest to debug, because
// memberlist logs errors for every dead host, which the Layer already reports.
func splitLine(p []byte) (slog.Level, string) {
	p = bytes.TrimSpace(p)
	level := slog.LevelDebug
	if rest, ok := bytes.CutPrefix(p, []byte("[")); ok {
		if name, text, ok := bytes.Cut(rest, []byte("] ")); ok {
			p = text
			if string(name) == "ERR" || string(name) == "ERROR" {
				level = slog.LevelWarn
			}
		}
	} else if bytes.HasPrefix(p, []byte("Err: ")) {
		level, p = slog.LevelWarn, p[len("Err: "):]
	}
	return level, string(bytes.TrimPrefix(p, []byte("memberlist: ")))
}
