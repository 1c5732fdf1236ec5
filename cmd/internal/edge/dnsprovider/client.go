// Package dnsprovider changes records at DNS providers: the TXT records of ACME's DNS-01 challenges, and the addresses of routes. It
// stores nothing, and decides nothing.
//
//	challenge.go    adds and removes a TXT record
//	locate.go       follows CNAME records, and finds the zone
//	zone.go         reads and writes a name's A and AAAA records; listing.go finds them in a provider's list
//	propagation.go  waits until all of the zone's name servers have a change
//	provider.go     chooses the provider; each has a file of its name, and pages.go reads long lists
//
// Errors are worded for the user, and never contain a credential.
package dnsprovider

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/digitalocean/godo"
	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/ovh/go-ovh/ovh"
	"golang.org/x/sync/semaphore"

	"github.com/minictl/minictl/cmd/internal/api"
)

// changeTimeout limits one operation at a provider.
const changeTimeout = 30 * time.Second

// Client reads and changes records. The zero value uses this host's network. It is safe for concurrent use.
type Client struct {
	// Dial connects to name servers and resolvers.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	changes      providerLocks // held during a change, because a provider may read and then rewrite all values of a name
	reservations providerLocks // see Reserve
}

// callProvider runs one operation at a provider.
func callProvider(ctx context.Context, operation func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	// The providers' libraries index into responses without checking them. An odd response must not end the daemon.
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("unexpected response: %v", cause)
		}
	}()
	return operation(ctx)
}

func explainSecret(domain api.DNSDomain, err error) error {
	return fmt.Errorf("secret %s: %w; `minictl secret update %[1]s FILE` replaces it", domain.Secret, err)
}

// rateLimitPattern matches a refusal of too many requests. The libraries of Cloudflare, Gandi and deSEC give only its text.
var rateLimitPattern = regexp.MustCompile(`HTTP 429|returned a 429|waiting for cooldown`)

// explain words a provider's error. The result does not wrap err, whose text may contain the credential.
func explain(action string, domain api.DNSDomain, credential string, err error) error {
	advice := fmt.Sprintf("check that secret %s holds %s; `minictl secret update %[1]s FILE` replaces it",
		domain.Secret, traitsOf(domain.Provider).credential)
	if _, isNetworkErr := errors.AsType[net.Error](err); isNetworkErr {
		advice = "check that the managers can reach it"
	}
	if errors.Is(err, errZoneNotServed) {
		advice = "check the domain's spelling, and that server= names the zone's primary server"
	}

	cause := strings.NewReplacer(credential, "***", url.QueryEscape(credential), "***").Replace(describe(err))
	if hcloud.IsError(err, hcloud.ErrorCodeRateLimitExceeded) || rateLimitPattern.MatchString(cause) {
		advice = "the account has reached the provider's limit on requests, which passes by itself"
	}
	return fmt.Errorf("cannot %s at %s (%.300s): %s", action, cmp.Or(domain.Server, string(domain.Provider)), cause, advice)
}

// describe returns an error's text without the URLs, port numbers and IDs that vary between requests.
func describe(err error) string {
	if dnsErr, ok := errors.AsType[*net.DNSError](err); ok {
		return "cannot look up " + dnsErr.Name
	}
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return "no answer in time"
	}
	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		return opErr.Err.Error()
	}
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		return urlErr.Err.Error()
	}
	if apiErr, ok := errors.AsType[*godo.ErrorResponse](err); ok {
		return fmt.Sprintf("HTTP %d: %s", apiErr.Response.StatusCode, apiErr.Message)
	}
	if apiErr, ok := errors.AsType[*ovh.APIError](err); ok {
		return fmt.Sprintf("HTTP %d: %s", apiErr.Code, apiErr.Message)
	}
	if apiErr, ok := errors.AsType[hcloud.Error](err); ok {
		return apiErr.Message
	}
	return err.Error()
}

// providerLocks holds a lock for each provider or name server.
type providerLocks struct{ locks sync.Map }

func (l *providerLocks) lock(ctx context.Context, domain api.DNSDomain) (unlock func(), err error) {
	entry, _ := l.locks.LoadOrStore(string(domain.Provider)+domain.Server, semaphore.NewWeighted(1))
	lock := entry.(*semaphore.Weighted)
	if err := lock.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	return func() { lock.Release(1) }, nil
}
