package adopt

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/plan"
	"github.com/minictl/minictl/cmd/internal/cli/closingports"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// firewallChanges is how the host's firewall would treat the projects differently after the move. A move's own checks cannot show
// that, because they connect from the host.
type firewallChanges struct {
	closing []api.FirewalledPort
	stale   []string
}

// showFirewallChanges finds the changes, and prints them.
func (s *server) showFirewallChanges(ctx context.Context, inv *docker.Inventory, projects []string) (changes firewallChanges, err error) {
	if ports := plan.ForwardedPorts(inv, projects); len(ports) > 0 {
		if changes.closing, err = clusterapi.New(s.client).FirewalledPorts(ctx, api.FirewallCheck{Planned: ports}); err != nil {
			return changes, err
		}
	}
	rules, err := readRulesets(ctx)
	if err != nil {
		return changes, err
	}
	changes.stale = plan.StaleRules(inv, projects, rules)

	closingports.Show(s.console, changes.closing)
	if len(changes.stale) > 0 {
		fmt.Fprintln(s.console.Out, "\nThese firewall rules name Docker's bridges or addresses, and will stop matching:")
		for _, rule := range changes.stale {
			fmt.Fprintln(s.console.Out, "  - "+console.Printable(rule))
		}
		s.console.Say("What they deny may open, and what they allow may close. First add rules that name the published port, such as\n" +
			"    iptables -I DOCKER-USER -i eth0 -p tcp -m conntrack --ctorigdstport 8080 --ctdir ORIGINAL -j DROP\n" +
			"or the same with RETURN to allow it. For containers' own connections, name the interface " + api.GatewayLink + ".")
	}
	return changes, nil
}

// readRulesets lists the host's packet rules. A program that is not installed has written none.
func readRulesets(ctx context.Context) (plan.Rulesets, error) {
	list := func(program string, args ...string) (string, error) {
		out, err := exec.CommandContext(ctx, program, args...).Output()
		if err != nil && !errors.Is(err, exec.ErrNotFound) {
			return "", fmt.Errorf("read the host's firewall with %s: %w", program, err)
		}
		return string(out), nil
	}

	rules := plan.Rulesets{Iptables: map[string]string{}}
	var err error
	for _, family := range []string{"ip", "ip6"} {
		programs := []string{family + "tables-nft"}
		if tables, _ := os.ReadFile("/proc/net/" + family + "_tables_names"); len(tables) > 0 { // missing without the kernel module
			programs = append(programs, family+"tables-legacy")
		}
		if _, err := exec.LookPath(programs[0] + "-save"); err != nil { // a distribution with only one kind
			programs = []string{family + "tables"}
		}
		for _, program := range programs {
			if rules.Iptables[strings.TrimSuffix(program, "-nft")], err = list(program + "-save"); err != nil {
				return rules, err
			}
		}
	}
	rules.Nftables, err = list("nft", "--stateless", "list", "ruleset")
	return rules, err
}

// confirmFirewallChanges fails unless the user has decided on each change. It reports whether the ports are to be opened.
func (s *server) confirmFirewallChanges(ctx context.Context, changes firewallChanges) (opensPorts bool, err error) {
	if len(changes.stale) > 0 && !s.acceptStaleRules {
		var isAgreed bool
		if s.console.CanAsk() {
			if isAgreed, err = s.console.Confirm(ctx, false, "\nThe rules above will no longer protect or admit anything."); err != nil {
				return false, err
			}
		}
		if !isAgreed {
			return false, errors.New("nothing was changed, because firewall rules would stop matching. " +
				"Once others do their job, add --accept-stale-rules")
		}
	}
	return s.openFirewall.Ask(ctx, s.console, changes.closing)
}

// openPorts has the daemon's program open the ports, because that knows the daemon's settings.
func (s *server) openPorts(ctx context.Context, ports []api.FirewalledPort) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	input, _ := json.Marshal(ports) // strings and numbers
	cmd := exec.CommandContext(ctx, program, "daemon", "switch", "open-ports")
	cmd.Stdin = bytes.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nothing has moved, because the firewall could not be opened: %w\n%s", err, bytes.TrimSpace(out))
	}
	return nil
}
