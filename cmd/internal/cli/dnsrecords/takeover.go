package dnsrecords

import (
	"context"
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// OfferTakeOver asks the user whether a cluster that has just been restored may change the DNS records. Without a terminal, it only
// names the command. It reports whether the cluster has such records.
func OfferTakeOver(ctx context.Context, cl Client, c *console.Console) (hasRecords bool, _ error) {
	status, err := cl.DNSStatus(ctx)
	if err != nil {
		return false, nil //nolint:nilerr // the restore has succeeded, and `cluster status` names the command too
	}
	var names []string
	for _, domain := range status.Domains {
		if domain.Restored {
			names = append(names, domain.Name)
		}
	}
	if len(names) == 0 {
		return false, nil
	}

	situation := "The DNS records of " + strings.Join(names, ", ") + " still lead to the cluster that was backed up."
	if c.In.IsTerminal() {
		isConfirmed, err := c.Confirm(ctx, false, situation+"\nThe next step points them to this cluster.")
		if err != nil {
			return true, err
		}
		if isConfirmed {
			return true, Update(ctx, cl, c, api.DNSUpdate{TakeOver: true})
		}
	} else {
		fmt.Fprintln(c.Out, situation)
	}
	fmt.Fprintln(c.Out, "To point them to this cluster:\n    "+api.DNSTakeOverCommand)
	return true, nil
}
