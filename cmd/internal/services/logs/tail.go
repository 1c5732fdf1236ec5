package logs

import (
	"context"
	"strconv"
	"strings"

	"github.com/moby/moby/api/pkg/stdcopy"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Tail returns the last n lines of a task's output, or as much of them as its host delivers before ctx ends.
func (l *Logs) Tail(ctx context.Context, task string, n int) string {
	var framed, text strings.Builder
	_ = l.Write(ctx, "", task, api.LogsOptions{Stdout: true, Stderr: true, Tail: strconv.Itoa(n)}, false, &framed)
	_, _ = stdcopy.StdCopy(&text, &text, strings.NewReader(framed.String())) // stops at the notice of missing logs
	return text.String()
}
