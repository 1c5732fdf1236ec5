package streaming

import (
	"encoding/json"
	"errors"
	"net/http"
	"sync"

	"github.com/moby/moby/api/types/jsonstream"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/image"
)

// Line is one line of a long operation. Error is the old form of errorDetail; docker-py still reads it.
type Line struct {
	Stream   string               `json:"stream,omitempty"`
	Status   string               `json:"status,omitempty"`
	Progress *jsonstream.Progress `json:"progressDetail,omitempty"`
	ID       string               `json:"id,omitempty"`
	Detail   *jsonstream.Error    `json:"errorDetail,omitempty"`
	Error    string               `json:"error,omitempty"`
	Aux      any                  `json:"aux,omitempty"`
}

// Progress writes newline-delimited JSON, each line at once. Layers report from several goroutines.
type Progress struct {
	message func(error) string
	Quiet   bool // omit status lines

	mu  sync.Mutex
	w   http.ResponseWriter
	out Flusher
}

// NewProgress sends nothing yet: an error before the first line may still have a status of its own.
func NewProgress(w http.ResponseWriter, message func(error) string) *Progress {
	return &Progress{message: message, w: w, out: Flusher{W: w}}
}

// Status implements api.Progress.
func (p *Progress) Status(status, id string, current, total int64) {
	if p.Quiet {
		return
	}
	line := Line{Status: status, ID: id}
	if id != "" || current != 0 || total != 0 {
		line.Progress = &jsonstream.Progress{Current: current, Total: total}
	}
	p.Send(line)
}

// Stream implements api.Progress.
func (p *Progress) Stream(text string) { p.Send(Line{Stream: text}) }

// Send sends one line.
func (p *Progress) Send(line Line) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.out.Begun {
		p.w.Header().Set("Content-Type", "application/json")
	}
	b, err := json.Marshal(line)
	if err != nil {
		return // no field can fail
	}
	_, _ = p.out.Write(append(b, '\n'))
}

// Finish ends the stream. It returns err if no line has been sent, so that the error gets its own status. Otherwise it
// reports err in the stream.
func (p *Progress) Finish(err error) error {
	p.mu.Lock()
	begun := p.out.Begun
	p.mu.Unlock()
	switch {
	case err != nil && !begun:
		return err
	case err != nil:
		p.Fail(err)
	case !begun:
		p.w.Header().Set("Content-Type", "application/json")
		p.out.Begin()
	}
	return nil
}

// Fail writes err as a line of the stream.
func (p *Progress) Fail(err error) {
	text, code := p.message(err), apierror.Status(err)
	if step, ok := errors.AsType[*image.StepError](err); ok {
		code = step.ExitCode
	}
	p.Send(Line{Detail: &jsonstream.Error{Code: code, Message: text}, Error: text})
}
