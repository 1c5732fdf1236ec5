package setup

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/dnsrecords"
)

// describeDNS returns what the plan says of a host's visitors.
func (r *reboot) describeDNS(n api.ClusterNodeStatus) (effects, warnings []string) {
	if cacheTime := dnsrecords.WithdrawalTime(r.dns, n.ID); cacheTime > 0 && len(r.dns.Addresses) > 1 {
		effects = append(effects, fmt.Sprintf("leaves DNS first, and waits %s for visitors' caches", cacheTime))
	}

	const hasLeader = true
	if advice := r.dns.RecordAdvice(n.ID, hasLeader); advice != "" {
		warnings = append(warnings, fmt.Sprintf("visitors who are sent to %s wait in vain while it is down: %s first, and wait for the TTL",
			n.Name, advice))
	}
	return effects, warnings
}

// leaveDNS takes a host out of the records that the cluster keeps. If this run is killed, the host returns by itself.
func (r *reboot) leaveDNS(ctx context.Context, n api.ClusterNodeStatus) error {
	if len(r.dns.Domains) == 0 || len(r.dns.Addresses) < 2 {
		return nil
	}
	hasRecords, err := dnsrecords.Withdraw(ctx, r.cluster, r.c, n.ID, n.Name)
	if hasRecords {
		r.withdrawn = n.ID
	}
	if err != nil && r.force && ctx.Err() == nil {
		r.c.Warn([]string{r.c.Explain(err)})
		return nil
	}
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w. To reboot nevertheless, add --force", err)
	}
	return err
}

// renewWithdrawal returns at once, unless the host has returned to the records meanwhile.
func (r *reboot) renewWithdrawal(ctx context.Context) error {
	if r.withdrawn == "" || r.force {
		return nil
	}
	_, err := r.cluster.DNSWithdraw(ctx, r.withdrawn)
	return err
}

// returnToDNS ends the withdrawal, even after Ctrl-C.
func (r *reboot) returnToDNS(ctx context.Context) {
	if r.withdrawn == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusLimit)
	defer cancel()

	_ = r.cluster.DNSEndWithdrawal(ctx, r.withdrawn) // after an error, it ends by itself
	r.withdrawn = ""
}
