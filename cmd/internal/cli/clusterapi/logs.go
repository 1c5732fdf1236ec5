package clusterapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// StackLogs calls handle for each line of a stack's replicas, from stdout and stderr.
func (c *Client) StackLogs(ctx context.Context, opts api.StackLogsOptions, handle func(api.LogLine) error) error {
	return c.StackLogBatches(ctx, opts, eachLine(handle))
}

// StackLogBatches is like StackLogs, but hands over the lines that have arrived together, so that they can be written together.
func (c *Client) StackLogBatches(ctx context.Context, opts api.StackLogsOptions, handle func([]api.LogLine) error) error {
	opts.LogsOptions = api.LogsOptions{
		Stdout: true, Stderr: true, Follow: opts.Follow, Since: opts.Since, Until: opts.Until, Tail: opts.Tail,
	}
	body, err := openStream(ctx, c, endpoint.StackLogs, noName, opts)
	if err != nil {
		return err
	}
	defer body.Close()
	return readLogLines(body, opts.Stack, handle)
}

// RouteLogs calls handle for each line of the access logs of all hosts' HTTPS proxies.
func (c *Client) RouteLogs(ctx context.Context, opts api.LogsOptions, handle func(api.LogLine) error) error {
	req := api.LogsOptions{Stdout: true, Follow: opts.Follow, Since: opts.Since, Until: opts.Until, Tail: opts.Tail}
	body, err := openStream(ctx, c, endpoint.RouteLogs, noName, req)
	if err != nil {
		return err
	}
	defer body.Close()
	return readLogLines(body, "the proxies", eachLine(handle))
}

func eachLine(handle func(api.LogLine) error) func([]api.LogLine) error {
	return func(lines []api.LogLine) error {
		for _, line := range lines {
			if err := handle(line); err != nil {
				return err
			}
		}
		return nil
	}
}

// logBuffer is the most that is read of logs at once, in bytes.
const logBuffer = 64 << 10

// readLogLines calls handle for each batch of lines in body. source names the logs in an error.
func readLogLines(body io.Reader, source string, handle func([]api.LogLine) error) error {
	in := bufio.NewReaderSize(body, logBuffer)
	for {
		lines, readErr := readLogBatch(in)
		if len(lines) > 0 {
			if err := handle(lines); err != nil {
				return err
			}
		}
		if errors.Is(readErr, io.EOF) {
			return nil
		}
		if readErr != nil {
			return fmt.Errorf("read the logs of %s: %w", source, readErr)
		}
	}
}

// readLogBatch waits for one line, and adds those that are there without waiting.
func readLogBatch(in *bufio.Reader) (lines []api.LogLine, _ error) {
	for {
		text, err := in.ReadBytes('\n')
		if isLastLine := errors.Is(err, io.EOF) && len(text) > 0; err != nil && !isLastLine {
			return lines, err
		}

		var line api.LogLine
		if err := jsonv2.Unmarshal(text, &line); err != nil { // faster than encoding/json, and logs have many lines
			return lines, err
		}
		lines = append(lines, line)

		if buffered, _ := in.Peek(in.Buffered()); bytes.IndexByte(buffered, '\n') < 0 {
			return lines, nil
		}
	}
}
