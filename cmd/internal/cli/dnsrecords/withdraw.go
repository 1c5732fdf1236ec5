package dnsrecords

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// WithdrawalTime returns how long a host's withdrawal waits for visitors' caches. It is 0 if the host is in no records that the
// cluster keeps.
func WithdrawalTime(status api.DNSStatus, nodeID string) (longest time.Duration) {
	for _, domain := range status.Domains {
		hasAddress := func(h api.DNSHostStatus) bool { return h.ID == nodeID && len(h.Addresses) > 0 }
		if domain.IsActive() && len(domain.Names) > 0 && slices.ContainsFunc(domain.Hosts, hasAddress) {
			longest = max(longest, domain.CacheTime())
		}
	}
	return longest
}

// Withdraw takes a host out of the records, and waits until no visitor is sent there. It reports whether the host has any.
func Withdraw(ctx context.Context, cl Client, c *console.Console, nodeID, name string) (hasRecords bool, _ error) {
	status, err := cl.DNSStatus(ctx)
	cacheTime := WithdrawalTime(status, nodeID)
	if err != nil || cacheTime == 0 {
		return false, err
	}

	fmt.Fprintf(c.Out, "Taking %s out of DNS, and waiting %s for visitors' caches\n", console.Printable(name), cacheTime)
	result, err := cl.DNSWithdraw(ctx, nodeID)
	c.Warn(result.Warnings)
	return true, err
}
