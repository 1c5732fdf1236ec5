package router

import (
	"bufio"
	"encoding/json"
	"net"
	"net/http"
	"time"
)

// WriteJSON responds with v. Write errors are ignored: they mean that the client has disconnected.
func WriteJSON(w http.ResponseWriter, status int, v any) error {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v)
	return nil
}

// OrEmpty makes a nil slice encode as [], as docker does. Some clients fail on null.
func OrEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// TrackingWriter records whether the response has begun. http.ResponseController reaches Flush through Unwrap.
type TrackingWriter struct {
	http.ResponseWriter
	Begun bool
}

// WriteHeader notes that the answer has begun.
func (w *TrackingWriter) WriteHeader(status int) {
	w.Begun = true
	w.ResponseWriter.WriteHeader(status)
}

// Write notes that the answer has begun.
func (w *TrackingWriter) Write(b []byte) (int, error) {
	w.Begun = true
	return w.ResponseWriter.Write(b)
}

// Hijack notes that net/http can no longer respond.
func (w *TrackingWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buf, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}

	w.Begun = true
	_ = conn.SetDeadline(time.Time{})
	return conn, buf, nil
}

// Unwrap is for http.ResponseController.
func (w *TrackingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
