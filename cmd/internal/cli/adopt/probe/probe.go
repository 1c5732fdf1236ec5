// Package probe tries the ports and sites of a move from the host itself, before and after another engine has taken them over.
package probe

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	requestTimeout = 5 * time.Second
	retryInterval  = 200 * time.Millisecond
	// openTime is how long a silent connection must stay open. Docker's proxy accepts every connection, and closes it if nothing listens.
	openTime = 300 * time.Millisecond
)

// Prober makes checks.
type Prober struct {
	// Timeout is how long Await waits.
	Timeout time.Duration
}

// Passing returns the checks that pass now, each with its site's status.
func (Prober) Passing(ctx context.Context, checks []adoption.Check) []adoption.Check {
	results := slices.Clone(checks)
	var tries sync.WaitGroup
	for i := range results {
		tries.Go(func() {
			status, err := try(ctx, results[i])
			results[i].Status = status
			// A proxy answers 404 for a site that it does not know, and 502 for one that it cannot reach.
			if err != nil || status == http.StatusNotFound || status >= http.StatusInternalServerError {
				results[i] = adoption.Check{}
			}
		})
	}
	tries.Wait()
	return slices.DeleteFunc(results, func(c adoption.Check) bool { return c.Address == "" })
}

// Await waits until each check has passed. The error names those that have not.
func (p Prober) Await(ctx context.Context, checks []adoption.Check) error {
	deadline := time.Now().Add(p.Timeout)
	errs := make([]error, len(checks))
	var tries sync.WaitGroup
	for i, check := range checks {
		tries.Go(func() {
			errs[i] = compare(ctx, check)
			for errs[i] != nil && time.Now().Before(deadline) && wait.Sleep(ctx, retryInterval) {
				errs[i] = compare(ctx, check)
			}
		})
	}
	tries.Wait()
	return errors.Join(errs...)
}

// compare returns an error if a check does worse than it did.
func compare(ctx context.Context, check adoption.Check) error {
	status, err := try(ctx, check)
	if err != nil { // not wrapped, or the advice would be about minictl's daemon
		return fmt.Errorf("%s answered before, and no longer does: %s", check, err.Error())
	}
	if status >= http.StatusBadRequest && status != check.Status {
		return fmt.Errorf("%s answered with the status %d before, and now with %d", check, check.Status, status)
	}
	return nil
}

// try returns the status of a site's front page, or 0 for a port that is open.
func try(ctx context.Context, check adoption.Check) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if check.Site != "" {
		return request(ctx, check)
	}

	conn, err := new(net.Dialer).DialContext(ctx, "tcp", check.Address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	return 0, checkOpen(conn)
}

// checkOpen returns an error if the server closes a connection without a word. It sends nothing, because the protocol is unknown.
func checkOpen(conn net.Conn) error {
	_ = conn.SetReadDeadline(time.Now().Add(openTime))
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("the connection is closed at once")
	}
	return nil
}

func request(ctx context.Context, check adoption.Check) (status int, err error) {
	scheme := "http://"
	if check.TLS {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+check.Address, nil)
	if err != nil {
		return 0, err
	}
	req.Host = check.Site

	// Only the status is read, so the certificate does not matter.
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{ServerName: check.Site, InsecureSkipVerify: true}}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}
