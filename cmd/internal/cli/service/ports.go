package service

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/stackfile"
)

// publishValue lets --publish and --publish-add take the address 0.0.0.0 or [::], a minictl extension.
type publishValue struct {
	pflag.Value // docker's, which gets the port without its address
	addresses   stackfile.PortAddresses
}

// Set adds a port.
func (v publishValue) Set(text string) error {
	address, rest, err := cutPublishAddress(text)
	if err != nil {
		return err
	}
	wildcards := api.WildcardOf(address)
	if address.IsValid() && wildcards.IsZero() {
		return fmt.Errorf("a service's port can have only the address 0.0.0.0 or [::]: for one on %s, use minictl deploy or minictl run", address)
	}

	ports, err := stackfile.ParsePorts(rest)
	if err != nil {
		return err
	}
	for _, port := range ports {
		v.addresses.Add(port, wildcards)
	}
	return v.Value.Set(rest)
}

// cutPublishAddress splits a port into its address and the rest. In the long syntax, the address is the field host_ip.
func cutPublishAddress(text string) (address netip.Addr, rest string, err error) {
	if !strings.Contains(text, "=") {
		address, rest = stackfile.CutAddress(text)
		return address, rest, nil
	}

	var others []string
	for field := range strings.SplitSeq(text, ",") {
		value, isAddress := strings.CutPrefix(field, "host_ip=")
		if !isAddress || address.IsValid() { // docker's parser refuses a second one
			others = append(others, field)
		} else if address, err = netip.ParseAddr(strings.Trim(value, "[]")); err != nil {
			return address, "", fmt.Errorf("invalid host_ip %q: use 0.0.0.0 or ::", value)
		}
	}
	return address, strings.Join(others, ","), nil
}

// extendPublishFlag puts a publishValue around the flag of service create or update.
func (s *dockerCLI) extendPublishFlag(cmd *cobra.Command, path string) {
	flag := cmd.Flags().Lookup(map[string]string{"service create": "publish", "service update": "publish-add"}[path])
	if flag == nil {
		return
	}

	value := publishValue{Value: flag.Value, addresses: stackfile.PortAddresses{}}
	flag.Value = value
	flag.Usage += " ([0.0.0.0:|[::]:][PUBLISHED:]TARGET)"

	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		flag.Value = value.Value // docker's command asserts its type
		s.portAddresses = func(string) stackfile.PortAddresses { return value.addresses }
		return run(cmd, args)
	}
}

// portClient gives services' ports the addresses that docker's commands have dropped.
type portClient struct {
	client.APIClient
	s *dockerCLI
}

// ServiceCreate adds the addresses.
func (c portClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	c.addAddresses(&o.Spec)
	return c.APIClient.ServiceCreate(ctx, o)
}

// ServiceUpdate adds the addresses.
func (c portClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	c.addAddresses(&o.Spec)
	return c.APIClient.ServiceUpdate(ctx, id, o)
}

func (c portClient) addAddresses(spec *swarm.ServiceSpec) {
	if c.s.portAddresses != nil {
		c.s.portAddresses(spec.Name).Apply(spec)
	}
}
