package endpoint

import (
	"net/http"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// The endpoints that merge logs from all hosts. Each line of a response is an api.LogLine.
var (
	// StackLogs has the lines of all replicas in one response, because each request is expensive over ssh.
	StackLogs = api.StreamEndpoint[api.StackLogsOptions]{
		Method:      http.MethodGet,
		Path:        "/cluster/logs",
		Summary:     "Stream the logs of a stack's replicas.",
		Access:      api.RequireCluster,
		Query:       stackLogsQuery,
		ContentType: "application/x-ndjson",
	}

	RouteLogs = api.StreamEndpoint[api.LogsOptions]{
		Method:      http.MethodGet,
		Path:        "/cluster/routes/logs",
		Summary:     "Stream the access logs of the HTTPS proxies.",
		Access:      api.AllowWitness | api.RequireCluster,
		Query:       LogsQuery,
		ContentType: "application/x-ndjson",
	}
)

// LogsQuery is the query of a request for logs. Docker's own routes use it too.
func LogsQuery(opts *api.LogsOptions) []api.Param { return logsParams(opts, optionalStringParam) }

func stackLogsQuery(opts *api.StackLogsOptions) []api.Param {
	requireSubject := func() error {
		if opts.Stack == "" && len(opts.Services) == 0 { // a service may be in no stack
			return apierror.Invalid("the parameter stack is missing")
		}
		return nil
	}
	return append(logsParams(&opts.LogsOptions, stringParam),
		stringParam("stack", &opts.Stack),
		afterDecode(listParam("service", &opts.Services), requireSubject),
		stringParam("node", &opts.Node),
		optionalIntParam("slot", &opts.Slot),
		optionalIntParam("release", &opts.Release),
	)
}

// logsParams returns Docker's parameters for logs. untilParam decides whether the client sends an empty "until".
func logsParams(opts *api.LogsOptions, untilParam func(string, *string) api.Param) []api.Param {
	since := stringParam("since", &opts.Since)
	until := untilParam("until", &opts.Until)
	requireStream := func() error {
		if !opts.Stdout && !opts.Stderr {
			return apierror.Invalid("Bad parameters: you must choose at least one stream")
		}
		return nil
	}
	normalizeTail := func() error {
		if _, err := strconv.Atoi(opts.Tail); err != nil {
			opts.Tail = "all" // docker also treats any non-number as "all"
		}
		return nil
	}

	return []api.Param{
		flagParam("stdout", &opts.Stdout),
		afterDecode(flagParam("stderr", &opts.Stderr), requireStream),
		boolParam("follow", &opts.Follow),
		flagParam("timestamps", &opts.Timestamps),
		flagParam("details", &opts.Details),
		afterDecode(since, func() error { return input.CheckTime(since.Name, opts.Since) }),
		afterDecode(until, func() error { return input.CheckTime(until.Name, opts.Until) }),
		afterDecode(stringParam("tail", &opts.Tail), normalizeTail),
	}
}
