package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
)

// acmeFlags are the flags of cluster update that set api.ACMEOptions.
type acmeFlags struct {
	set               *pflag.FlagSet
	addDNS, removeDNS []string
	binding, profile  string
}

func addACMEFlags(fs *pflag.FlagSet) *acmeFlags {
	f := &acmeFlags{set: fs}
	fs.StringArrayVar(&f.addDNS, "acme-dns-add", nil, "Use DNS challenges for a domain's names (DOMAIN,provider=NAME,secret=SECRET)")
	fs.StringSliceVar(&f.removeDNS, "acme-dns-rm", nil, "Go back to HTTP challenges for a domain")
	fs.StringVar(&f.binding, "acme-eab", "", "External account binding, if the CA requires one (KEYID,secret=SECRET)")
	fs.StringVar(&f.profile, "acme-profile", "", "The CA's profile for certificates, such as shortlived")
	return f
}

func (*acmeFlags) names() []string {
	return []string{"acme-dns-add", "acme-dns-rm", "acme-eab", "acme-profile"}
}

func (f *acmeFlags) given() bool { return slices.ContainsFunc(f.names(), f.set.Changed) }

// apply changes the options.
func (f *acmeFlags) apply(options *api.ACMEOptions, isOtherCA bool) error {
	// A binding and a profile belong to one CA.
	if isOtherCA || f.set.Changed("acme-profile") {
		options.Profile = f.profile
	}
	if isOtherCA || f.set.Changed("acme-eab") {
		options.EABKeyID, options.EABSecret, _ = strings.Cut(f.binding, ",secret=")
	}
	return f.applyDNS(options)
}

func (f *acmeFlags) applyDNS(options *api.ACMEOptions) error {
	remove := func(name string) {
		options.DNS = slices.DeleteFunc(options.DNS, func(d api.DNSDomain) bool { return d.Name == name })
	}

	for _, text := range f.removeDNS {
		name, err := api.ParseDomainName(text)
		if err != nil {
			return errors.New("invalid --acme-dns-rm: it takes only the domain, such as example.com")
		}
		if listed, _ := options.DNSDomainOf(name); listed.Name != name {
			return fmt.Errorf("%s is not among the domains with DNS challenges, which `minictl cluster status` lists", name)
		}
		remove(name)
	}

	for _, text := range f.addDNS {
		domain, err := api.ParseDNSDomain(text)
		if err != nil {
			return fmt.Errorf("invalid --acme-dns-add: %w", err)
		}
		remove(domain.Name)
		options.DNS = append(options.DNS, domain)
	}
	return nil
}

func hasDNSDomains(s api.EdgeSettings) bool { return s.ACME != nil && len(s.ACME.DNS) > 0 }

func describeDNS(s api.EdgeSettings) string {
	if !hasDNSDomains(s) {
		return "All names get HTTP challenges."
	}

	var lines []string
	for _, domain := range s.ACME.DNS {
		provider := string(domain.Provider)
		if domain.Server != "" {
			provider += " at " + domain.Server
		}
		lines = append(lines, fmt.Sprintf("Names in %s get DNS challenges, through %s with secret %s.", domain.Name, provider, domain.Secret))
	}
	return strings.Join(lines, "\n")
}
