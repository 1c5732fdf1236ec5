package visitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"
	"github.com/minictl/minictl/testing/visitor/outage"
)

// allClearTimeout is how long the end of a problem may take to be announced. One that has come and gone takes minutes.
const allClearTimeout = 3 * time.Minute

// Outages returns the outages so far.
func (v *Visitor) Outages() []outage.Outage { return v.History().Outages(v.cfg.Limits) }

// Check returns the verdict so far.
func (v *Visitor) Check() error {
	now := v.now() // first, so that the history has all messages until then
	return outage.Check(v.Outages(), now)
}

// Finish waits for the messages that are still owed, and returns the verdict.
func (v *Visitor) Finish(ctx context.Context) error {
	for v.Check() == nil && slices.ContainsFunc(v.Outages(), outage.Outage.AwaitsMessage) {
		if !wait.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
	return v.Check()
}

// Endure injects a fault that fails visits, and returns the verdict once the outage has been long enough to judge the statuses
// and the message. The caller then ends the fault.
func (v *Visitor) Endure(ctx context.Context, inject func()) error {
	v.awaitAllClear(ctx)
	injected := v.now()
	inject()

	limits := v.cfg.Limits
	enough := limits.Failure + limits.Recovery + 2*statusInterval
	isLongEnough := func(o outage.Outage) bool { return o.Last-max(o.First, injected) >= enough }
	for !slices.ContainsFunc(v.Outages(), isLongEnough) {
		if v.now() > injected+enough+limits.Message {
			return errors.New("the fault has caused no outage, so it shows nothing")
		}
		if !wait.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
	return v.Finish(ctx)
}

// awaitAllClear waits until no announced problem is open, so that the next outage needs a message of its own. A problem that
// waits for the operator stays open; the summary counts the outages that it hides.
func (v *Visitor) awaitAllClear(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, allClearTimeout)
	defer cancel()

	for range wait.Every(ctx, time.Second) {
		if messages := v.History().Messages; len(messages) == 0 || messages[len(messages)-1].Open == 0 {
			return
		}
	}
	v.cfg.Log(fmt.Sprintf("  an earlier problem is still open after %v", allClearTimeout))
}
