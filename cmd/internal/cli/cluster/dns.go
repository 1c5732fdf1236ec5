package cluster

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
)

// dnsFlags are the flags of cluster update that concern the routes' DNS records.
type dnsFlags struct {
	add, remove []string
	takeOver    bool
}

func addDNSFlags(cmd *cobra.Command) *dnsFlags {
	f := &dnsFlags{}
	fs := cmd.Flags()
	fs.StringArrayVar(&f.add, "dns-add", nil, "Keep the A and AAAA records of a domain's routes (DOMAIN,provider=NAME,secret=SECRET)")
	fs.StringSliceVar(&f.remove, "dns-rm", nil, "Stop changing a domain's records, and leave them as they are")
	fs.BoolVar(&f.takeOver, "dns-take-over", false, "After a restore, point those records to this cluster")
	for _, name := range []string{"dns-add", "dns-rm"} {
		_ = cmd.RegisterFlagCompletionFunc(name, complete.None) // fails only for a flag that is missing
	}
	return f
}

func (f *dnsFlags) given() bool { return len(f.add)+len(f.remove) > 0 || f.takeOver }

func (f *dnsFlags) parse() (api.DNSUpdate, error) {
	update := api.DNSUpdate{TakeOver: f.takeOver}
	for _, text := range f.remove {
		name, err := api.ParseDomainName(text)
		if err != nil {
			return update, errors.New("invalid --dns-rm: it takes only the domain, such as example.com")
		}
		update.Remove = append(update.Remove, name)
	}
	for _, text := range f.add {
		domain, err := api.ParseDNSDomain(text)
		if err != nil {
			return update, fmt.Errorf("invalid --dns-add: %w", err)
		}
		update.Add = append(update.Add, domain)
	}
	return update, nil
}
