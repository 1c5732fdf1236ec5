// Package dnsrecords is what the commands share of the DNS records that follow the hosts: describing them, taking them over after a
// restore, and taking a host out of them.
package dnsrecords

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// settleTimeout limits the wait for the leader's first changes.
	settleTimeout = 30 * time.Second
	pollInterval  = 250 * time.Millisecond
)

// Client is what this package needs of the daemon.
type Client interface {
	DNSStatus(ctx context.Context) (api.DNSStatus, error)
	DNSUpdate(ctx context.Context, update api.DNSUpdate) error
	DNSWithdraw(ctx context.Context, node string) (api.DNSWithdrawal, error)
}

// Update changes the domains, waits until the leader has acted on that, and says how their records stand.
func Update(ctx context.Context, cl Client, c *console.Console, update api.DNSUpdate) error {
	if err := cl.DNSUpdate(ctx, update); err != nil {
		return err
	}
	for _, name := range update.Remove {
		fmt.Fprintf(c.Out, "The DNS records of %s no longer follow the hosts, and stay as they are.\n", name)
	}
	if len(update.Add) == 0 && !update.TakeOver {
		return nil
	}

	domains, err := awaitSettled(ctx, cl)
	if err != nil {
		return err
	}
	var failures []error
	for _, domain := range domains {
		isAdded := slices.ContainsFunc(update.Add, func(added api.DNSDomain) bool { return added.Name == domain.Name })
		if !isAdded && !update.TakeOver {
			continue
		}
		describe(c.Out, domain)
		if domain.Error != "" {
			failures = append(failures, fmt.Errorf("the domain is set up, and the leader keeps trying: %s", domain.Error))
		}
	}
	fmt.Fprintf(c.Out, "To correct a host's address:\n    minictl node update --label-add %s=ADDRESS NODE\n", api.LabelPublicAddress)
	return errors.Join(failures...)
}

func awaitSettled(ctx context.Context, cl Client) ([]api.DNSDomainStatus, error) {
	deadline := time.Now().Add(settleTimeout)
	for {
		status, err := cl.DNSStatus(ctx)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(status.Domains, isUnsettled) || time.Now().After(deadline) {
			return status.Domains, nil
		}
		if !wait.Sleep(ctx, pollInterval) {
			return nil, ctx.Err()
		}
	}
}

func isUnsettled(domain api.DNSDomainStatus) bool {
	if !domain.IsActive() || domain.Error != "" {
		return false
	}
	isHostPending := slices.ContainsFunc(domain.Hosts, func(h api.DNSHostStatus) bool { return h.Pending })
	isNamePending := slices.ContainsFunc(slices.Collect(maps.Keys(domain.Names)), domain.IsPending)
	return len(domain.Hosts) == 0 || domain.Changing || isHostPending || isNamePending
}

// describe prints a domain with each of its hosts and names.
func describe(out io.Writer, domain api.DNSDomainStatus) {
	fmt.Fprintf(out, "%s, with a TTL of %.0fs.\n", headline(domain), domain.RecordTTL().Seconds())
	if len(domain.Hosts) == 0 {
		fmt.Fprintln(out, "The leader has not looked at them yet: see `minictl cluster status`.")
	}

	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	for _, h := range domain.Hosts {
		fmt.Fprintf(w, "  %s\t%s\t%s\n", h.Name, cmp.Or(api.JoinAddresses(h.Addresses), "-"), describeHost(h))
	}
	w.Flush()

	for _, name := range slices.Sorted(maps.Keys(domain.Names)) {
		state := domain.Names[name].State
		hasOwnTrouble := (state == api.DNSMissing || state == api.DNSTooDeep) && domain.Error == ""
		if state == api.DNSElsewhere || state == api.DNSShared || hasOwnTrouble {
			fmt.Fprintf(out, "DNS of %s: %s.\n", name, console.Printable(domain.Trouble(name)))
		}
	}
}

func headline(domain api.DNSDomainStatus) string {
	return fmt.Sprintf("The DNS records of the routes in %s follow the hosts, through %s", domain.Name, cmp.Or(domain.Server, string(domain.Provider)))
}

func describeHost(h api.DNSHostStatus) string {
	switch {
	case h.LeftOut != "":
		return "left out: " + h.LeftOut
	case h.Pending:
		return "not checked yet"
	case len(h.Unreached) > 0:
		return "without " + api.JoinAddresses(h.Unreached) + ", where ports 80 and 443 cannot be reached"
	case h.Labelled:
		return "from its label"
	}
	return "detected"
}

// Summarize returns the lines for `cluster status`.
func Summarize(domains []api.DNSDomainStatus) (lines []string) {
	for _, domain := range domains {
		if !domain.IsActive() {
			lines = append(lines, fmt.Sprintf("The DNS records of %s are left to the cluster that was backed up.", domain.Name))
			continue
		}

		if domain.Error != "" {
			lines = append(lines, fmt.Sprintf("The DNS records of %s cannot be changed now, so they may still lead to any host.", domain.Name))
			continue
		}

		var hosts, exceptions []string
		for _, h := range domain.Hosts {
			if h.LeftOut == "" {
				hosts = append(hosts, fmt.Sprintf("%s (%s)", h.Name, api.JoinAddresses(h.Addresses)))
			}
			if h.LeftOut != "" || len(h.Unreached) > 0 {
				exceptions = append(exceptions, fmt.Sprintf("  %s is %s.", h.Name, describeHost(h)))
			}
		}
		lines = append(lines, headline(domain)+": "+cmp.Or(strings.Join(hosts, ", "), "none now")+".")
		lines = append(lines, exceptions...)
	}
	return lines
}
