package clusterapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// StackLogs calls handle for each line of a stack's replicas, from stdout and stderr.
func (c *Client) StackLogs(ctx context.Context, opts api.StackLogsOptions, handle func(api.LogLine) error) error {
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
	req := api.LogsOptions{Stdout: true, Follow: opts.Follow, Since: opts.Since, Tail: opts.Tail}
	body, err := openStream(ctx, c, endpoint.RouteLogs, noName, req)
	if err != nil {
		return err
	}
	defer body.Close()
	return readLogLines(body, "the proxies", handle)
}

// readLogLines calls handle for each line of body. source names the logs in an error.
func readLogLines(body io.Reader, source string, handle func(api.LogLine) error) error {
	decoder := json.NewDecoder(body)
	for {
		var line api.LogLine
		err := decoder.Decode(&line)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the logs of %s: %w", source, err)
		}
		if err := handle(line); err != nil {
			return err
		}
	}
}
