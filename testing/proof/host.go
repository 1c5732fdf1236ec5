package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/proof/history"
)

const (
	commandTime = 5 * time.Minute
	requestTime = 3 * time.Second
	metricsAddr = "127.0.0.1:9323" // inside each host
)

// host is a machine of the lab, as its operator sees it.
type host struct {
	*lab.Host
	binary    string
	worker    bool   // it takes no commands for the cluster, and reports nothing about services
	image     string // of its template
	onBoot    func() // starts its other programs, if it has any
	unplugged atomic.Bool
	givenUp   atomic.Bool // no fault ends its absence, and nobody uses it
}

func (h *host) up() bool { return h.Pid() != 0 }

func (h *host) sync() { h.MustRun("sync", "--file-system", lab.DataRoot) }

// minictl runs a command. Unlike the lab's methods it may be called from any goroutine.
func (h *host) minictl(ctx context.Context, args ...string) error { return h.pipe(ctx, "", args...) }

// pipe runs a command with the given input.
func (h *host) pipe(ctx context.Context, input string, args ...string) error {
	_, err := h.output(ctx, input, args...)
	return err
}

// output is like pipe, and returns what the command prints.
func (h *host) output(ctx context.Context, input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()

	stdout, stderr, code := h.RunInput(ctx, input, append([]string{h.binary}, args...)...)
	if code != 0 {
		return "", fmt.Errorf("%s# minictl %s: exit %d: %s", h.Name(), strings.Join(args, " "), code, strings.TrimSpace(stderr))
	}
	return stdout, nil
}

// volumeFile returns the path of a volume's file, while the host is up.
func (h *host) volumeFile(volume, file string) string {
	return h.Path(filepath.Join(lab.DataRoot, "volumes", volume, "_data", file))
}

// get fetches a page over a new connection.
func get(ctx context.Context, transport http.RoundTripper, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true

	resp, err := (&http.Client{Transport: transport, Timeout: requestTime}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %s: %s", url, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// fetch gets a page as a program on the host would.
func (h *host) fetch(ctx context.Context, url string) ([]byte, error) {
	transport := &http.Transport{DialContext: h.Dial}
	defer transport.CloseIdleConnections() // and with them a dial that is still under way
	return get(ctx, transport, url)
}

// ask returns the daemon's answer, or the zero value if there is none.
func ask[T any](ctx context.Context, h *host, path string) (answer T) {
	if b, err := get(ctx, h.HTTP().Transport, "http://minictl"+path); err == nil {
		_ = json.Unmarshal(b, &answer)
	}
	return answer
}

func (h *host) leads(ctx context.Context) bool {
	s := ask[struct{ Leader, Self string }](ctx, h, "/cluster/status")
	return s.Leader != "" && s.Leader == s.Self
}

var runningMetric = regexp.MustCompile(`minictl_service_replicas_running\{service="(.+)"\} (\d+)`)

// reports returns what the host says about the services.
func (h *host) reports(ctx context.Context) (out []history.Report) {
	for _, s := range ask[[]swarm.Service](ctx, h, "/services?status=true") {
		u := s.UpdateStatus
		out = append(out, history.Report{
			Host: h.Name(), Source: "the API", Service: role(s.Spec.Name), Running: int(s.ServiceStatus.RunningTasks),
			Updating: u != nil && (u.State == swarm.UpdateStateUpdating || u.State == swarm.UpdateStateRollbackStarted),
		})
	}

	page, _ := h.fetch(ctx, "http://"+metricsAddr+"/metrics") // a daemon that is down reports nothing
	for _, m := range runningMetric.FindAllStringSubmatch(string(page), -1) {
		n, _ := strconv.Atoi(m[2])
		out = append(out, history.Report{Host: h.Name(), Source: "the metric", Service: role(m[1]), Running: n})
	}
	return slices.DeleteFunc(out, func(r history.Report) bool { return !strings.HasPrefix(r.Service, stack) }) // not in the census
}

// reason returns why a service waits, as `service ps` shows it.
func (h *host) reason(ctx context.Context, service string) string {
	for _, t := range ask[[]swarm.Task](ctx, h, "/tasks?filters="+url.QueryEscape(`{"service":["`+service+`"]}`)) {
		if t.Status.State == swarm.TaskStatePending && t.Status.Err != "" {
			return t.Status.Err
		}
	}
	return ""
}
