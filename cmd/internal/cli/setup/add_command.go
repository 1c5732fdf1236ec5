package setup

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/setup/login"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

type addOptions struct {
	options
	plan.Request
	isNew bool
}

func newAddCommand(c *console.Console) *cobra.Command {
	var o addOptions
	var encrypt, firewall bool
	var pools []string
	cmd := &cobra.Command{
		Use:   "add [OPTIONS] ssh://[USER@]HOST[:PORT]",
		Short: "Install minictl on a host over ssh, and add it to the cluster",
		Long: `Install minictl on a host over ssh, and add it to the cluster of the current
context. If there is none, the host starts an encrypted cluster and becomes the
current context.

The host needs Linux with systemd, and root or sudo. It is checked first, and
the plan is printed. On a terminal you are asked before anything changes.
Repeating the command is harmless.`,
		Example: `  minictl node add ssh://root@203.0.113.7
  minictl node add --role worker ssh://admin@203.0.113.8
  minictl node add --from bin/release --name arm1 ssh://root@203.0.113.9`,
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("encrypt") {
				o.Encrypt = &encrypt
			}
			if cmd.Flags().Changed("open-firewall") {
				o.OpenFirewall = &firewall
			}
			for _, text := range pools {
				pool, err := netip.ParsePrefix(text)
				if err != nil {
					return fmt.Errorf("invalid --default-addr-pool %q: want a range such as 10.200.0.0/16", text)
				}
				o.AddrPools = append(o.AddrPools, pool.Masked())
			}

			if err := errors.Join(refuseNode(c, "node add"), login.Check(args[0]), o.check()); err != nil {
				return err
			}
			return runAdd(cmd.Context(), c, args[0], o)
		},
	}

	o.addFlags(cmd)
	fs := cmd.Flags()
	fs.StringVar((*string)(&o.Role), "role", "", `Role of the host: "manager" (default) or "worker"`)
	fs.StringVar(&o.Name, "name", "", "Name of the host in the cluster (default: its host name)")
	fs.StringVar(&o.Advertise, "advertise-addr", "",
		"Address or interface advertised to other hosts (default: detected, even behind NAT)")
	fs.BoolVar(&o.DialOut, "dial-out", false, "Only connect outward, for a host that others cannot reach (default: detected)")
	fs.BoolVar(&o.isNew, "new", false, "Start a new cluster instead of joining that of the current context")
	fs.BoolVar(&encrypt, "encrypt", true, "Encrypt the containers' traffic in a new cluster")
	fs.BoolVar(&firewall, "open-firewall", false, "Let the cluster, visitors and containers through the host's firewall (default: ask)")
	fs.StringSliceVar(&pools, "default-addr-pool", nil, "Address `ranges` for a new cluster's overlay subnets (default 10.0.0.0/8)")
	fs.IntVar(&o.AddrPoolBits, "default-addr-pool-mask-length", 0, "Prefix length of subnets from --default-addr-pool (default 24)")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{"manager", "worker"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func (o addOptions) check() error {
	if o.Role != "" && o.Role != api.RoleManager && o.Role != api.RoleWorker {
		return fmt.Errorf("invalid --role %q: want manager or worker", o.Role)
	}
	if !regexp.MustCompile(`^([a-zA-Z0-9][a-zA-Z0-9_.-]{0,62})?$`).MatchString(o.Name) {
		return fmt.Errorf("invalid --name %q: want up to 63 letters, digits, dots, dashes and underscores", o.Name)
	}
	return nil
}
