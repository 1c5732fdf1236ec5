package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/moby/moby/client"
)

// EachError calls do for every name, as docker does for commands that take several objects. It prints each name that
// succeeded and each error, and returns an error that lists the failed names.
func (c *Console) EachError(names []string, what string, do func(name string) error) error {
	var failed []string
	var interruption error
	for i, n := range names {
		err := do(n)
		if errors.As(err, &quiet{}) {
			continue
		}
		if errors.Is(err, context.Canceled) { // no failure: the daemon may go on with the request
			interruption = err
			continue
		}
		if err != nil && len(names) == 1 {
			return Exit(1, err) // no summary is needed
		}
		if err != nil {
			fmt.Fprintln(c.Err, c.ExplainOne(err, names, i))
			failed = append(failed, n)
			continue
		}
		fmt.Fprintln(c.Out, n)
	}

	if interruption != nil || len(failed) == 0 {
		return interruption
	}
	return Exit(1, fmt.Errorf("failed to %s: %s", what, strings.Join(failed, ", ")))
}

// maxAtOnce is how many calls EachAtOnce has under way, like docker's client.
const maxAtOnce = 50

// EachAtOnce is EachError with concurrent calls, so that their waits do not add up. The results are printed in the order of the names.
// Of the Console, do may use only the clients and IsMissingContainer.
func (c *Console) EachAtOnce(ctx context.Context, names []string, what string, do func(ctx context.Context, name string) error) error {
	if len(names) == 1 {
		return c.EachError(names, what, func(name string) error { return do(ctx, name) })
	}

	if err := c.greetDaemon(ctx); err != nil {
		return err
	}

	type call struct {
		done    sync.WaitGroup
		err     error
		refusal refusalNote
	}
	calls := map[string]*call{}
	slots := make(chan struct{}, maxAtOnce)
	for _, name := range names {
		if calls[name] != nil { // it would be in its own way
			continue
		}
		one := new(call)
		calls[name] = one
		one.done.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			one.err = do(context.WithValue(ctx, refusalKey{}, &one.refusal), name)
		})
	}

	return c.EachError(names, what, func(name string) error {
		one := calls[name]
		one.done.Wait()
		c.lastRefusal.Store(one.refusal.Load())
		return one.err
	})
}

// greetDaemon does once what each of many concurrent changes would begin with: it reaches the daemon, learns its version, and checks
// its protocol.
func (c *Console) greetDaemon(ctx context.Context) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}
	if _, err := cl.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true}); err != nil {
		return err
	}
	c.APIVersion = cl.ClientVersion() // the hosts of a cluster run one release
	return c.Guard.Check(ctx, cl.Dialer())
}

// ExplainOne is Explain for the failure of one among several names. No other request may have failed since.
func (c *Console) ExplainOne(err error, names []string, i int) string {
	return c.explain(err, slices.Concat(names[:i], names[i+1:]))
}

// quiet is an error that EachError neither prints nor counts.
type quiet struct{ error }

// Quiet marks err as harmless, as with --force. EachError then prints neither the name nor the error.
func Quiet(err error) error { return quiet{err} }
