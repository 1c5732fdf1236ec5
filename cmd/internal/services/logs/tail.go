package logs

import (
	"context"
	"io"
	"strconv"
	"strings"

	"github.com/moby/moby/api/pkg/stdcopy"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Tail returns the last n lines of a task's output, or as much of them as its host delivers before ctx ends.
func (l *Logs) Tail(ctx context.Context, task string, n int) string {
	var framed bounded
	var text strings.Builder
	_ = l.Write(ctx, "", task, api.LogsOptions{Stdout: true, Stderr: true, Tail: strconv.Itoa(n)}, false, &framed)
	_, _ = stdcopy.StdCopy(&text, &text, strings.NewReader(framed.String())) // stops at the notice of missing logs
	return text.String()
}

// maxTail bounds a tail in bytes. The task's host may be a worker that sends lines without end.
const maxTail = 1 << 20

// bounded is a buffer that refuses further writes once it holds maxTail bytes.
type bounded struct{ strings.Builder }

// Write implements io.Writer.
func (b *bounded) Write(p []byte) (int, error) {
	if b.Len() >= maxTail {
		return 0, io.ErrShortWrite
	}
	return b.Builder.Write(p)
}
